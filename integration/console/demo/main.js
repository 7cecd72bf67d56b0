// Runs the demo shop, or takes screenshots of it. The text in usage describes the arguments.

import fs from 'node:fs';
import path from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Deployment, repository } from '../support/servers.js';
import { startPreview } from './preview.js';
import { pages, takeManualImages, takeScreenshots } from './screenshots.js';
import { fill, keepBusy } from './shop.js';

const usage = `Usage:
  main.js run [flags]                    run the demo shop until Ctrl-C
  main.js shoot [flags] [NAME[=ROUTE]]…  save screenshots; by default, of these pages:
                                         ${Object.keys(pages).join(' ')}

  --single              start one node instead of three brokers
  --open                start without security, and so without users and ACLs
  --files DIR           serve the console's files from DIR, so that an edit needs no build
  --out DIR             shoot: where to save the images (default: bin/screenshots)
  --warm SECONDS        shoot: how long traffic first fills the charts (default: 60)
  --manual              shoot: only replace the images in docs/images
  --url URL             shoot: use a demo that is running, instead of starting one
  --password-file FILE  shoot: the password of admin at that URL

CHRONOS_BIN names the server's binary. The default is bin/chronos.`;

/** @param {string} problem @returns {never} */
function refuse(problem) {
  console.error(`${problem}\n\n${usage}`);
  process.exit(2);
}

function parse() {
  try {
    return parseArgs({
      allowPositionals: true,
      options: {
        single: { type: 'boolean' },
        open: { type: 'boolean' },
        manual: { type: 'boolean' },
        files: { type: 'string' },
        out: { type: 'string', default: path.join(repository, 'bin/screenshots') },
        warm: { type: 'string', default: '60' },
        url: { type: 'string' },
        'password-file': { type: 'string' },
      },
    });
  } catch (error) {
    return refuse(String(error));
  }
}

const { values: flags, positionals } = parse();

/** @param {string} url */
const withFiles = async (url) => (flags.files ? startPreview(url, flags.files) : url);

async function startShop() {
  const shop = new Deployment();
  await shop.create({
    brokers: flags.single ? 1 : 3,
    secure: !flags.open,
    plainHTTP: true, // A browser would warn about the certificate.
    flags:
      flags.files && flags.open ? ['--http-allow-remote-reads', '--http-allow-remote-writes'] : [],
  });
  console.log('filling the shop');
  await fill(shop);
  void keepBusy(shop);
  return shop;
}

async function run() {
  const shop = await startShop();
  if (shop.admin) console.log(`user: admin   password file: ${shop.dir}/sec/admin.password`);
  console.log(`console: ${await withFiles(shop.url)}`);
}

async function siteToShoot() {
  if (flags.url) {
    const file = flags['password-file'];
    const admin = file ? { name: 'admin', password: fs.readFileSync(file, 'utf8').trim() } : null;
    return { url: flags.url.replace(/\/?(#.*)?$/, '/'), admin };
  }
  if (!/^\d+$/.test(flags.warm)) refuse(`--warm needs a number of seconds, not "${flags.warm}"`);
  const shop = await startShop();
  await delay(Number(flags.warm) * 1000);
  return shop;
}

/** @param {string[]} names */
async function shoot(names) {
  const shots = (names.length > 0 ? names : Object.keys(pages)).map((argument) => {
    const [, name, route] = /^([^=]*)=?(.*)$/s.exec(argument) ?? [];
    return [name, route || Reflect.get(pages, name) || refuse(`no page is called "${name}"`)];
  });
  const { url, admin } = await siteToShoot();
  if (flags.manual) {
    await takeManualImages(
      { url: await withFiles(url), admin },
      path.join(repository, 'docs/images'),
    );
    process.exit(0);
  }
  const problems = await takeScreenshots({ url: await withFiles(url), admin }, shots, flags.out);
  for (const problem of problems) console.error(problem);
  console.log(`screenshots: ${flags.out}`);
  process.exit(problems.length > 0 ? 1 : 0);
}

// At the exit, a deployment kills its programs and removes its directory.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(0));

const [command, ...names] = positionals;
if (command === 'run' && names.length === 0) await run();
else if (command === 'shoot') await shoot(names);
else refuse('the command must be run or shoot');
