// The ACLs.

import { get, messageOf, pageSize, post } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { h } from '../lib/dom.js';
import { checkbox, field, input, only, searchFilter, select } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { plural } from '../lib/numbers.js';
import { relaxed } from '../lib/page.js';
import { FieldError } from '../lib/submit.js';
import { dataOf, printable, userText } from '../lib/text.js';
import * as ui from '../lib/widgets.js';
import { withoutAuthorization } from './login.js';
import { isAdministrator, securityHead } from './users.js';

/** @typedef {import('../lib/api.js').Schemas['ACL']} ACL */

const resourceTypes = ['Topic', 'Group', 'Cluster', 'TransactionalId'];
const operations = 'Read Write Create Delete Describe Alter DescribeConfigs AlterConfigs All'.split(
  ' ',
);

/** Kafka's name for the cluster resource. */
const clusterName = 'kafka-cluster';

/**
 * Reads a * as the command does. Kafka would take it literally in a prefix or after a name, and
 * such a Deny would protect nothing.
 * @param {string} name
 * @param {string} pattern
 */
function patternOf(name, pattern) {
  if (name === '*') return { resource: name, pattern: 'Literal' };
  if (name.endsWith('*')) return { resource: name.slice(0, -1), pattern: 'Prefixed' };
  return { resource: name, pattern };
}

/** @param {import('../lib/submit.js').Values} values */
function aclsOf(values) {
  const principal = values('principal').trim();
  const [type, name] = [values('type'), values('resource').trim()];
  if (type === 'Cluster' && !['', clusterName].includes(name)) {
    const reason = `a right on the cluster cannot be limited to "${printable(name, 60)}"`;
    throw new FieldError('resource', `${reason}; choose another resource type, or remove the name`);
  }
  const common = {
    principal:
      (/^group:/i.test(principal) ? 'Group:' : 'User:') + principal.replace(/^(user|group):/i, ''),
    host: values('host').trim() || '*',
    permission: values('permission'),
    resource_type: type,
    ...(type === 'Cluster'
      ? { resource: clusterName, pattern: 'Literal' }
      : patternOf(name, values('pattern'))),
  };
  if (!common.resource)
    throw new FieldError('resource', 'enter the name of the resource, or * for all');
  const chosen = operations.filter((operation) => values(operation) !== '');
  if (chosen.length === 0) throw new Error('choose at least one operation');
  return chosen.map((operation) => ({ ...common, operation }));
}

/** @returns {import('../lib/dialog.js').Dialog} */
function addACLs() {
  const clusterRights =
    'A right on the cluster has no name. Alter and All make an administrator, ' +
    'who can manage users and grant any right on any topic.';
  const patterns = Object.entries({
    Literal: 'Exactly this name',
    Prefixed: 'Names with this prefix',
  });
  return {
    title: 'Add ACLs',
    body: [
      ui.columns(
        field(
          'User',
          input('principal', { required: true }),
          '* means every user, and Group:NAME a group of the identity provider.',
        ),
        field('Permission', select('permission', ['Allow', 'Deny'])),
        field('Resource type', select('type', resourceTypes)),
        field('Resource name', input('resource'), '* means all, and orders* is always a prefix.'),
        only(
          'type',
          'Topic Group TransactionalId',
          'Topic',
          field('Match', select('pattern', patterns)),
        ),
        field('Client address', input('host', { placeholder: 'Any' })),
      ),
      only('type', 'Cluster', 'Topic', ui.notice('warn', 'cluster', clusterRights)),
      h(
        'fieldset',
        { class: 'radios' },
        h('legend', {}, 'Operations'),
        operations.map((operation) => checkbox(operation, operation, false)),
      ),
    ],
    confirm: 'Add ACLs',
    async run(values) {
      const { created, warnings = [] } = await post('/v1/acls', {}, { acls: aclsOf(values) });
      const notes = warnings.map((warning) => printable(messageOf(warning), 500));
      return [`Added ${plural(created, 'ACL')}.`, ...notes].join(' ');
    },
  };
}

/** @param {ACL} acl */
const resourceOf = (acl) => dataOf(acl.resource, acl.resource_base64) ?? '';

/** @param {ACL} acl */
function sentenceOf(acl) {
  const { permission, principal, operation, resource_type: type, pattern, host } = acl;
  const name = `${printable(resourceOf(acl), 60)}${pattern === 'Prefixed' ? '*' : ''}`;
  const from = host === '*' ? '' : ` from ${printable(host, 60)}`;
  return `${permission} ${printable(principal, 60)} to ${operation} ${type} ${name}${from}`;
}

/** @param {ACL} acl */
function deleteButton(acl) {
  const confirm = act(() => ({
    title: 'Delete this ACL?',
    body: [
      h('p', {}, sentenceOf(acl)),
      acl.permission === 'Deny' && ui.notice('warn', 'deny', 'Other ACLs may then allow this.'),
    ],
    confirm: 'Delete ACL',
    danger: true,
    async run() {
      const { deleted } = await post('/v1/acls/delete', {}, { acls: [acl] });
      return `Deleted ${plural(deleted, 'ACL')}.`;
    },
  }));
  return ui.row(ui.button('Delete', confirm, 'small danger', `Delete: ${sentenceOf(acl)}`));
}

/** @type {import('../lib/page.js').Page} */
export async function aclsPage({ query: { search, cursor }, session }) {
  if (session.authorization === 'off') return withoutAuthorization('Security');
  const page = await get('/v1/acls', { search, cursor, limit: pageSize });
  const resource = (/** @type {ACL} */ acl) =>
    ui.row(
      ui.muted(acl.resource_type),
      userText(resourceOf(acl)),
      acl.pattern === 'Prefixed' && ui.badge('Prefix'),
    );
  const list = ui.table(page.acls, (acl) => JSON.stringify(acl), [
    ['Principal', (acl) => userText(acl.principal)],
    ['Permission', (acl) => ui.badge(acl.permission, acl.permission === 'Allow' ? 'good' : 'bad')],
    ['Operation', (acl) => acl.operation],
    ['Resource', resource],
    ['Client address', (acl) => (acl.host === '*' ? ui.muted('Any') : userText(acl.host))],
    isAdministrator(session) && ['Actions', deleteButton, 'actions'],
  ]);
  const none = search
    ? ui.message('No ACL matches.')
    : ui.message(
        'There are no ACLs.',
        'Add one here, or in a terminal:',
        'chronos acl create billing read topic:orders',
      );
  return {
    title: 'Security',
    summary:
      'A request needs an ACL that allows it, and none that denies it. Super users need none.',
    actions:
      isAdministrator(session) && ui.button([icon('plus'), 'Add ACLs'], act(addACLs), 'primary'),
    body: [
      securityHead(session, 'acls'),
      searchFilter(search),
      ui.card('ACLs', false, page.acls.length > 0 ? list : none, ui.pager(page.next_cursor)),
    ],
    refreshMs: relaxed,
  };
}
