// The dialog that creates a queue.

import { post, withWarnings } from '../lib/api.js';
import { act } from '../lib/dialog.js';
import { durationField } from '../lib/durations.js';
import { checkbox, field, input } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { go, href } from '../lib/location.js';
import { button, columns } from '../lib/widgets.js';

/** An empty field is not sent, so the server chooses its default. */
const whole = { type: 'number', min: 1 };
const noLimit = { placeholder: 'No limit' };

/** @param {import('../lib/dom.js').Props} props */
export function timeLimitField(props) {
  const hint = 'For each attempt, or forever.';
  return durationField('Time limit', 'timeout', props, { hint, words: ['forever'] });
}

function fields() {
  return [
    field(
      'Name',
      input('name', { required: true }),
      'Letters, digits, dots, dashes and underscores. It names the topic and the share group.',
    ),
    columns(
      field('Attempts', input('attempts', { ...whole, placeholder: '10' })),
      durationField('Wait before the first retry', 'backoff', { placeholder: '1s' }),
      durationField('Lock', 'lock', { placeholder: "The server's default" }),
      timeLimitField({ placeholder: '12h' }),
      field('Partitions', input('partitions', { ...whole, placeholder: '6; 1 if by key' })),
      field('Rate', input('rate', { placeholder: 'No limit, or such as 100/s' })),
      field('Jobs at once', input('concurrency', { ...whole, ...noLimit })),
      field('Rate for each key', input('key_rate', noLimit)),
      field('Jobs at once for each key', input('key_concurrency', { ...whole, ...noLimit })),
    ),
    checkbox('Run one job at a time for each key', 'ordered', false),
    checkbox('Let the keys take turns', 'fair', false),
  ];
}

/** @returns {import('../lib/dialog.js').Dialog} */
function createQueue() {
  return {
    title: 'Create a queue',
    body: fields(),
    confirm: 'Create',
    async run({ changes }) {
      const plan = await post('/v1/queues', {}, changes);
      const { group, topic, dead_letter_topic: dead } = plan;
      go(href(['queues', group.name]));
      if (group.action === 'create') return withWarnings(`Created the queue ${group.name}.`, plan);
      const isSame = [group, topic, dead].every((part) => part.action === 'none');
      const updated = isSame ? '' : ', and has been updated';
      return withWarnings(`The queue ${group.name} already exists${updated}.`, plan);
    },
  };
}

export const createQueueButton = () =>
  button([icon('plus'), 'Create a queue'], act(createQueue), 'primary');
