// Schedules, cancels and consumes records with KafkaJS.
import kafkajs from "kafkajs";

const { Kafka, KafkaJSProtocolError, Partitioners, logLevel } = kafkajs;
const TOPIC = "quickstart-reminders";

const kafka = new Kafka({
  brokers: (process.env.CHRONOS_BOOTSTRAP || "127.0.0.1:9092").split(","),
  logLevel: logLevel.NOTHING, // KafkaJS would also log the error that this program provokes.
});
const producer = kafka.producer({
  createPartitioner: Partitioners.DefaultPartitioner,
  idempotent: true, // In KafkaJS, this is safe only for one awaited record at a time.
});

/**
 * Sends one record, waits for the acknowledgement, and returns the offset.
 * @param {string} value
 * @param {Record<string, string>} headers
 * @returns {Promise<string | undefined>}
 */
async function send(value, headers) {
  const [result] = await producer.send({ topic: TOPIC, messages: [{ value, headers }] });
  return result.baseOffset;
}

/** @returns {Promise<void>} */
async function schedule() {
  let offset = await send("pay invoice 7", {
    "chronos-schedule-delay": "14d",
    "chronos-schedule-id": "invoice-7",
  });
  console.log(`scheduled invoice-7, offset ${offset}`);

  await send("", { "chronos-schedule-cancel": "invoice-7" });
  console.log("cancelled invoice-7");

  try {
    await send("never stored", { "chronos-schedule-delay": "soon" });
  } catch (error) {
    if (!(error instanceof KafkaJSProtocolError) || error.type !== "INVALID_RECORD") throw error;
    console.log(`rejected: ${error.message}`);
  }

  offset = await send("tea is ready", { "chronos-schedule-delay": "2s" });
  console.log(`scheduled tea, offset ${offset}`);
}

/**
 * Waits for one record. The consumer needs no setting for scheduled records.
 * @returns {Promise<void>}
 */
async function consume() {
  const consumer = kafka.consumer({ groupId: "quickstart-readers", maxWaitTimeInMs: 500 });
  await consumer.connect();
  await consumer.subscribe({ topic: TOPIC, fromBeginning: true });
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.END_BATCH_PROCESS, resolve);
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer
      .run({ eachMessage: async ({ message }) => console.log(`received: ${message.value}`) })
      .catch(reject);
  });
  await consumer.disconnect();
}

await producer.connect();
await schedule();
await producer.disconnect();
await consume();
