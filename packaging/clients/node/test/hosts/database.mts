// Debian's PostgreSQL, with only a Unix socket.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { createInterface } from 'node:readline';

const VERSIONS = '/usr/lib/postgresql';
const NOBODY = 65534;

/** `host` is the socket's directory, and `url` is for the administrator. */
export async function startPostgres() {
  const bin = `${VERSIONS}/${Math.max(...readdirSync(VERSIONS).map(Number))}/bin`;
  const cwd = mkdtempSync(`${tmpdir()}/postgres-`);
  const user = process.getuid?.() === 0 ? { uid: NOBODY, gid: NOBODY } : {}; // It refuses root.
  if (user.uid) chownSync(cwd, NOBODY, NOBODY);
  execFileSync(`${bin}/initdb`, ['-D', cwd, '-U', 'admin', '-A', 'trust', '-NE', 'UTF8'], {
    cwd,
    ...user,
  });
  const server = spawn(`${bin}/postgres`, ['-D', cwd, '-k', cwd, '-h', '', '-F'], { cwd, ...user });
  const exited = once(server, 'exit');
  await new Promise<void>((resolve, reject) => {
    createInterface(server.stderr).on('line', (line) => /ready to accept/.test(line) && resolve());
    void exited.then(() => reject(new Error('PostgreSQL has not started')));
  });
  async function close() {
    server.kill(); // It waits for its clients.
    await exited;
    rmSync(cwd, { recursive: true });
  }
  return { host: cwd, url: `postgres://admin@/postgres?host=${cwd}`, close };
}
