// Runs a workflow from a minified bundle, in which an ES module has no `require`.
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';

import { buildSync } from 'esbuild';

const contents = `
  import { workflow } from 'chronosdb';
  import { startServer } from 'chronosdb/testing';

  startServer({ binary: process.env.CHRONOS_BIN }).then(async ({ client, close }) => {
    const order = workflow('order', (run) => run.step('charge', () => 'charged'));
    const orders = client.workflows('orders', [order]);
    await orders.declare();
    const { id } = await orders.add(order, null);
    await orders.drain();
    console.log(await orders.result(id));
    await close();
  });`;

for (const [format, type] of Object.entries({ esm: 'module', cjs: 'commonjs' })) {
  test(`a bundle of the format ${format}`, (t) => {
    const stdin = { contents, resolveDir: import.meta.dirname };
    const options = { stdin, format, platform: 'node', bundle: true, minify: true, write: false };
    const input = buildSync(options).outputFiles[0].text;
    const output = execFileSync(process.execPath, [`--input-type=${type}`], { input });
    t.assert.equal(String(output), 'charged\n');
  });
}
