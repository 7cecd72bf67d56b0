// Looks up the brokers' names. A lookup needs a thread of Node.js's small pool, which handlers can
// fill with lookups, files or hashes of their own. That must not delay the renewal of a lock.
import type { LookupOptions } from 'node:dns';
import type { LookupFunction } from 'node:net';

import { clearTimeout, setTimeout } from './waiting.js';

const dns = process.getBuiltinModule('node:dns');

type Answer = Parameters<Parameters<LookupFunction>[2]>;

/** How long a connection waits for a new answer, if there is an earlier one. */
const PATIENCE_MS = 100;

/** Returns a lookup that falls back on its last answer for a name. It keeps one for each URL. */
export function patientLookup(): LookupFunction {
  const known = new Map<string, Answer>();
  const underWay = new Map<string, Promise<Answer>>();

  async function ask(key: string, name: string, options: LookupOptions): Promise<Answer> {
    const answer = await new Promise<Answer>((resolve) =>
      dns.lookup(name, options, (...results) => resolve(results)),
    );
    underWay.delete(key);
    if (!answer[0]) known.set(key, answer);
    return answer;
  }

  return (name, options, callback) => {
    const key = `${name} ${options.all}`;
    const fresh = underWay.get(key) ?? ask(key, name, options);
    underWay.set(key, fresh);
    const earlier = known.get(key);
    void new Promise<Answer>((resolve) => {
      const timer = earlier && setTimeout(resolve, PATIENCE_MS, earlier);
      void fresh.then(resolve).finally(() => clearTimeout(timer));
    }).then((answer) => callback(...answer));
  };
}
