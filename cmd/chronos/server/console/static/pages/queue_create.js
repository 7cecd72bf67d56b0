// The dialog that creates a queue.

import { post } from '../lib/api.js';
import { ask } from '../lib/dialog.js';
import { checkbox, field, input } from '../lib/forms.js';
import { icon } from '../lib/icons.js';
import { go, href } from '../lib/location.js';
import { button, columns } from '../lib/widgets.js';

/** An empty field is not sent, so the server chooses its default. */
const whole = { type: 'number', min: 1 };
const noLimit = { placeholder: 'No limit' };

function fields() {
  return [
    field(
      'Name',
      input('name', { required: true }),
      'Letters, digits, dots, dashes and underscores. It names the topic and the share group.',
    ),
    columns(
      field('Attempts', input('attempts', { ...whole, placeholder: '10' })),
      field('Wait before the first retry', input('backoff', { placeholder: '1s' })),
      field('Lock', input('lock', { placeholder: "The server's default" })),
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

function createQueue() {
  ask({
    title: 'Create a queue',
    body: fields(),
    confirm: 'Create',
    async run(values) {
      const text = (/** @type {string} */ name) => values(name).trim() || undefined;
      const number = (/** @type {string} */ name) => Number(values(name)) || undefined;
      const wanted = {
        name: text('name'),
        attempts: number('attempts'),
        backoff: text('backoff'),
        lock: text('lock'),
        partitions: number('partitions'),
        rate: text('rate'),
        concurrency: number('concurrency'),
        key_rate: text('key_rate'),
        key_concurrency: number('key_concurrency'),
        ordered: values('ordered') !== '' || undefined,
        fair: values('fair') !== '' || undefined,
      };
      const plan = await post('/v1/queues', {}, wanted);
      const { group, topic, dead_letter_topic: dead, warnings = [] } = plan;
      const notes = warnings.map((warning) => ` Warning: ${warning}.`).join('');
      go(href(['queues', group.name]));
      if (group.action === 'create') return `Created the queue ${group.name}.${notes}`;
      const isSame = [group, topic, dead].every((part) => part.action === 'none');
      const updated = isSame ? '' : ', and has been updated';
      return `The queue ${group.name} already exists${updated}.${notes}`;
    },
  });
}

export const createQueueButton = () =>
  button([icon('plus'), 'Create a queue'], createQueue, 'primary');
