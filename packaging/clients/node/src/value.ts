// Converts a job's data to JSON and back, and refuses what would not arrive as it was given.
const { types } = process.getBuiltinModule('node:util');

/** A part of a value that JSON would change. */
interface Flaw {
  /** The way to it, such as `.to[2]`. */
  path: string;
  /** What it is, and what to give instead. */
  text: string;
}

/** Neither the stack nor another language's parser takes much more. */
const DEPTH_MAX = 500;
const ADVICE: Record<string, string> = {
  Set: 'give an array',
  Map: 'give a plain object',
  Promise: 'await it',
  Error: 'give its message',
};
const BYTES_ADVICE = 'give base64 text, or a Uint8Array as the whole data';
const OBJECT_ADVICE = 'give a plain object, or a toJSON method';

/** Says which part of a value JSON would change, if any. `name` stands for the value. */
export function describeFlaw(name: string, value: unknown): string | undefined {
  const flaw = flawOf(value, []);
  return flaw && `${name}${flaw.path} is ${flaw.text}`;
}

function here(text: string): Flaw {
  return { path: '', text };
}

function flawOf(value: unknown, ancestors: object[]): Flaw | undefined {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return undefined;
  if (typeof value === 'number' && Number.isFinite(value)) return undefined;
  if (typeof value === 'number') return here(`${value}; check how it is computed`);
  if (value === undefined) return here('undefined; give null');
  if (typeof value === 'function' || typeof value === 'symbol') {
    return here(`a ${typeof value}, which JSON drops; leave it out`);
  }
  if (ArrayBuffer.isView(value)) return here(`a ${classOf(value)}; ${BYTES_ADVICE}`);
  const { toJSON } = value as { toJSON?: unknown };
  const shown: unknown = typeof toJSON === 'function' ? toJSON.call(value) : value;
  // The invalid dates of JavaScript, Luxon, Day.js and Moment all do this.
  if (shown === null) return here(`an invalid ${classOf(value)}; check how it is computed`);
  if (typeof shown === 'bigint') return here('a bigint; give its digits as a string');
  if (typeof shown !== 'object') return flawOf(shown, ancestors);
  if (ancestors.includes(value as object)) return here('circular; leave it out');
  if (ancestors.length === DEPTH_MAX) return here(`more than ${DEPTH_MAX} levels deep`);
  ancestors.push(value as object);
  const flaw = Array.isArray(shown)
    ? flawOfItems(shown, ancestors)
    : flawOfFields(shown, ancestors);
  ancestors.pop();
  return flaw;
}

function flawOfItems(items: unknown[], ancestors: object[]): Flaw | undefined {
  for (let i = 0; i < items.length; i++) {
    const flaw = flawOf(items[i], ancestors);
    if (flaw) return { ...flaw, path: `[${i}]${flaw.path}` };
  }
  return undefined;
}

function flawOfFields(object: object, ancestors: object[]): Flaw | undefined {
  const names = Object.keys(object);
  if (hidesContent(object, names)) {
    const kind = classOf(object);
    const advice = types.isAnyArrayBuffer(object) ? BYTES_ADVICE : (ADVICE[kind] ?? OBJECT_ADVICE);
    return here(`of the class ${kind}, whose content JSON drops; ${advice}`);
  }
  for (const name of names) {
    const field = (object as Record<string, unknown>)[name];
    // An absent field reads as undefined too.
    const flaw = field === undefined ? undefined : flawOf(field, ancestors);
    if (!flaw) continue;
    const step = /^[a-z_$][\w$]*$/i.test(name) ? `.${name}` : `[${JSON.stringify(name)}]`;
    return { ...flaw, path: step + flaw.path };
  }
  return undefined;
}

/** Reports whether an instance has content outside its own fields, whose names are given. */
function hidesContent(object: object, names: string[]): boolean {
  let prototype: object | null = Object.getPrototypeOf(object);
  // Under Jest, each test file has an Object.prototype of its own.
  if (!prototype || !Object.getPrototypeOf(prototype)) return false;
  const isBuiltIn = Object.prototype.toString.call(object) !== '[object Object]';
  const isLazy = 'then' in object || Symbol.iterator in object || Symbol.asyncIterator in object;
  if (isBuiltIn || isLazy || names.length === 0) return true;
  for (; Object.getPrototypeOf(prototype); prototype = Object.getPrototypeOf(prototype)) {
    const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
    if (members.some((member) => typeof member.value !== 'function')) return true;
  }
  return false;
}

function classOf(value: NonNullable<unknown>): string {
  return value.constructor?.name || Object.prototype.toString.call(value).slice(8, -1);
}

/** A number without either has at most 15 digits and a small exponent, so JavaScript holds it. */
const LONG_NUMBER = /\d{16}|\d[eE]\+?\d{3}/;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Says which number of a valid JSON text JavaScript would change, if any. */
export function describeRounding(name: string, json: string): string | undefined {
  if (!LONG_NUMBER.test(json)) return undefined;
  for (const { 0: token, index } of json.matchAll(STRING_OR_NUMBER)) {
    if (token.startsWith('"') || !isRounded(token)) continue;
    // JSON.parse does not say where a token is, but an infinity in its place can be found.
    const marked = `${json.slice(0, index)}1e999${json.slice(index + token.length)}`;
    const path = flawOf(JSON.parse(marked), [])?.path;
    if (path === undefined) continue; // A later field has the same name.
    return `${name}${path} is ${token.slice(0, 40)}, which JavaScript reads as ${Number(token)}`;
  }
  return undefined;
}

/** TypeScript's library lacks these parts of Node.js's JSON. */
const SourceJson = JSON as unknown as {
  parse(
    text: string,
    reviver: (key: string, value: unknown, context: { source: string }) => unknown,
  ): unknown;
  rawJSON(text: string): object;
  isRawJSON(value: unknown): boolean;
};

/** Keeps the text of each number that JavaScript would change, for `describeKept`. */
export function parseExactly(json: string): unknown {
  if (!LONG_NUMBER.test(json)) return JSON.parse(json);
  return SourceJson.parse(json, (_, value, { source }) =>
    typeof value === 'number' && isRounded(source) ? SourceJson.rawJSON(source) : value,
  );
}

/** Is `describeRounding` for a part of what `parseExactly` has returned. */
export function describeKept(name: string, value: unknown): string | undefined {
  const hasKept = (part: unknown): boolean =>
    typeof part === 'object' &&
    part !== null &&
    (SourceJson.isRawJSON(part) || Object.values(part).some(hasKept));
  const rounding = hasKept(value) ? describeRounding(name, JSON.stringify(value)) : undefined;
  return rounding && `${rounding}; store it as a string`;
}

/** An integer must keep its digits. A fraction is an approximation in the first place. */
function isRounded(token: string): boolean {
  const number = Number(token);
  if (Number.isSafeInteger(number)) return false;
  return /^-?\d+$/.test(token) ? String(number) !== token : !Number.isFinite(number);
}
