/**
 * The reminder is cancelled only if the payment is committed.
 * @param {import("chronosdb").Transaction & {query(sql: string): Promise<unknown>}} pg
 *   a client of node-postgres, which the caller rolls back after an error
 * @param {import("chronosdb").Queue} reminders
 */
export async function markPaid(pg, reminders) {
  await pg.query("BEGIN");
  await pg.query("UPDATE invoices SET paid = true WHERE id = 7");
  await reminders.cancel("invoice-7", { tx: pg });
  await pg.query("COMMIT");
}
