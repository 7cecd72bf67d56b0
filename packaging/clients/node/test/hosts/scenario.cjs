// What an application's test does with the library. It needs each kind of the library's timers.
const assert = require('node:assert/strict');
const { once } = require('node:events');
const { createServer } = require('node:http');

const { Client } = require('chronosdb');
const { startServer } = require('chronosdb/testing');

module.exports = async function play() {
  const chronos = await startServer({ binary: process.env.CHRONOS_BIN });
  const away = createServer((_, response) => response.writeHead(503).end());
  await once(away.listen(0, '127.0.0.1'), 'listening');
  try {
    const urls = [`http://127.0.0.1:${away.address().port}`, chronos.url];
    const mails = new Client(urls, { logger: { warn() {} } }).queue('mails');
    await mails.declare(); // It waits before it tries the second URL.
    await mails.add({ to: ['ann'], at: new Date(0) }, { id: 'a', delay: '14d' });
    await assert.rejects(mails.add({ to: new Set() }), /data\.to is of the class Set/);
    await chronos.advance('14d');
    assert.equal(await mails.drain((job) => assert.equal(job.data.to[0], 'ann')), 1);
    assert.equal((await mails.get('a')).state, 'completed');

    await mails.add(Uint8Array.of(1), { id: 'b' });
    function untilStopped({ signal }) {
      void worker.close();
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    }
    const worker = mails.work(untilStopped, { graceMs: 10 });
    await worker.done;
    assert.equal(await mails.drain(() => {}), 1);
  } finally {
    away.close().closeAllConnections();
    await chronos.close();
  }
};
