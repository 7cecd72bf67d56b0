// The sizes and problems of a tiered topic.

import { rename } from 'node:fs/promises';
import { expect, expectAccessible, expectNoOverflow, open, test } from '../support/fixtures.js';

test('a tiered topic shows its tiers, and why uploads stall', async ({ page, deploy }, info) => {
  const store = info.outputPath('store');
  const server = await deploy({ flags: [`--remote-storage=${store}`] });
  const configs = { 'remote.storage.enable': 'true', 'local.retention.ms': '1' };
  const produce = (/** @type {number} */ partition) =>
    server.api('POST', 'v1/topics/events/records', { value: 'v', partition });
  const tiers = async (/** @type {number} */ partition) =>
    (await server.api('GET', 'v1/topics/events')).partitions[partition].tiers;
  await server.api('POST', 'v1/topics', { topic: 'events', partitions: 2, configs });
  await produce(0);
  await expect.poll(async () => (await tiers(0)).local_start).toBe(1);
  await rename(store, `${store}.away`);
  await produce(1);
  await expect.poll(async () => (await tiers(1)).upload_problem).toBeTruthy();

  await open(page, server, '#/topics/events?tab=partitions');
  await expect(page.getByText('Uploads are stalled in partition 1')).toContainText(
    'lacks the object',
  );
  await expect(page.getByRole('columnheader')).toContainText([
    'Local size',
    'Remote size',
    'Upload lag',
  ]);
  const { remote_bytes: bytes } = await tiers(0);
  await expect(page.getByRole('row', { name: 'Partition 0' })).toContainText(`${bytes} B`);
  await expectAccessible(page);
  await page.setViewportSize({ width: 360, height: 800 });
  await expectNoOverflow(page);
});
