import os from 'node:os';
import path from 'node:path';
import { defineConfig } from '@playwright/test';
import { launchOptions } from './support/browser.js';

// The timeouts only end a test that hangs. They are long, so that a loaded machine does not matter.
export default defineConfig({
  testDir: 'specs',
  outputDir: path.join(import.meta.dirname, 'node_modules/.cache/results'),
  timeout: 120_000,
  expect: { timeout: 30_000 },
  fullyParallel: true,
  workers: Math.min(4, os.availableParallelism()),
  forbidOnly: process.env.CHRONOS_REQUIRE_CLIENTS === '1',
  reporter: 'list',
  use: {
    launchOptions,
    actionTimeout: 30_000,
    ignoreHTTPSErrors: true, // Each secure server has a new certificate authority.
    locale: 'en-US',
    timezoneId: 'Europe/Berlin', // In UTC, a page that ignores the zone would pass.
    viewport: { width: 1280, height: 800 },
    screenshot: 'only-on-failure',
  },
});
