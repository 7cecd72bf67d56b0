// Package pipelines tests docs/kafka/integrations.md with real programs: PostgreSQL, Kafka Connect
// with Debezium, and Flink. The tests take their settings and SQL from the page's code blocks, and
// need Maven, a JDK 25, curl and Debian's PostgreSQL. The XML files set the components' versions.
//
// Both pipelines turn invoices into reminders, so they pass the same trial. The trial sends
// invoices without a due time, with one in the past and with one in the near future. Meanwhile it
// kills the broker that coordinates the pipeline's open transaction, starts that broker again, and
// restarts the pipeline. Each reminder must arrive once, and none early.
//
// A cancellation must not race with its due time on a busy machine. The reminders that the trial
// may cancel are therefore due in a day, and at its end the trial delivers all that are pending.
//
// `.ci/test pipelines -v` runs the tests and prints their steps.
package pipelines
