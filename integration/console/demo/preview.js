// Serves the console's files from a directory, and passes all other requests to a server. An edit
// of a page then needs only a reload.

import fs from 'node:fs';
import path from 'node:path';
import { startProxy } from '../support/proxy.js';

/** @type {Record<string, string>} */
const contentTypes = {
  '.html': 'text/html',
  '.css': 'text/css',
  '.js': 'text/javascript',
  '.svg': 'image/svg+xml',
};

/**
 * Returns the URL of the preview.
 * @param {string} target the server's URL
 * @param {string} dir
 */
export async function startPreview(target, dir) {
  const { headers } = await fetch(target, { method: 'HEAD', headers: { Accept: 'text/html' } });
  const { url } = await startProxy(target, (route, response) => {
    const { pathname } = new URL(`${target}${route}`); // without any segment ".."
    if (pathname !== '/' && !pathname.startsWith('/console/')) return false;
    const file = path.join(dir, pathname.slice('/console/'.length) || 'index.html');
    fs.readFile(file, (error, content) => {
      response.writeHead(error ? 404 : 200, {
        'Content-Type': contentTypes[path.extname(file)] ?? 'text/plain',
        'Content-Security-Policy': headers.get('Content-Security-Policy') ?? '',
        'Cache-Control': 'no-store',
      });
      response.end(content);
    });
    return true;
  });
  return url;
}
