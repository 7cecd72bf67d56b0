// Maps the paths in the URL's fragment to pages.

import { never } from './lib/page.js';
import { link, message } from './lib/widgets.js';
import { aclsPage } from './pages/acls.js';
import { clusterPage } from './pages/cluster.js';
import { groupPage, groupsPage } from './pages/groups.js';
import { historyPage } from './pages/history.js';
import { jobPage } from './pages/job.js';
import { loginPage } from './pages/login.js';
import { overviewPage } from './pages/overview.js';
import { pendingPage } from './pages/pending.js';
import { pendingRecordPage } from './pages/pending_record.js';
import { queuePage } from './pages/queue.js';
import { queuesPage } from './pages/queues.js';
import { recordPage } from './pages/records.js';
import { runPage } from './pages/run.js';
import { runsPage } from './pages/runs.js';
import { schedulePage } from './pages/schedule.js';
import { timelinePage } from './pages/timeline.js';
import { topicPage } from './pages/topic.js';
import { topicsPage } from './pages/topics.js';
import { usersPage } from './pages/users.js';

/** @typedef {import('./lib/page.js').Page} Page */

/** @type {Record<string, Page>} */
const routes = {
  '': overviewPage,
  timeline: timelinePage,
  pending: pendingPage,
  'pending/new': schedulePage,
  'pending/*/*/*': pendingRecordPage,
  history: historyPage,
  queues: queuesPage,
  'queues/*': queuePage,
  'queues/*/runs': runsPage,
  'queues/*/runs/*': runPage,
  'queues/*/*/*/*': jobPage,
  topics: topicsPage,
  'topics/*': topicPage,
  'topics/*/*/*': recordPage,
  groups: groupsPage,
  'groups/*': groupPage,
  cluster: clusterPage,
  security: usersPage,
  'security/acls': aclsPage,
  login: loginPage,
};

/** @type {Page} */
const unknownPage = async () => ({
  title: 'Page not found',
  body: message('The console has no page at this address.', link('#/', 'Go to the overview')),
  refreshMs: never,
});

/** @param {import('./lib/text.js').Data[]} segments */
export function resolve(segments) {
  for (const [route, page] of Object.entries(routes)) {
    const pattern = route.split('/').filter(Boolean);
    const matches = pattern.every((part, i) => part === '*' || part === segments[i]);
    if (matches && pattern.length === segments.length) {
      return { page, params: segments.filter((_, i) => pattern[i] === '*') };
    }
  }
  return { page: unknownPage, params: [] };
}
