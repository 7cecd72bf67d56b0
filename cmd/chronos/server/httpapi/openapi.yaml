openapi: 3.1.0
info:
  title: ChronosDB schedules
  version: "1"
  license: { name: Apache-2.0, identifier: Apache-2.0 }
  description: >-
    Produce records, and inspect and manage scheduled records, share groups and the cluster.
    If authorization is on, each operation needs the ACLs in its x-permission. A refusal is 401 for
    an anonymous client or wrong credentials, and otherwise 403. A client without a login gets
    no more than at the Kafka port, and other machines need --http-allow-remote-writes to write
    without ACLs. Write requests are never accepted from a cross-origin web page.
    A request that fails with a 4xx status has had no effect, except for the work that its problem
    reports. Every write request can be retried, though a retry that produces records needs an
    idempotency key. Times are Unix milliseconds;
    requests also accept RFC 3339 with a time zone. Later versions may add response fields, and
    values beyond those that x-extensible-enum lists. Clients must ignore unknown fields. The server
    rejects a request with an unknown field. A response about pending records has the server's time
    in the Chronos-Time-Ms header.
servers:
  - url: /
tags:
  - { name: schedules, description: Pending records and their history }
  - { name: topics, description: Topics and their records }
  - { name: queues, description: Queues and other share groups }
  - { name: workers, description: Receiving and settling jobs }
  - { name: groups, description: Consumer groups }
  - { name: cluster, description: "Brokers, replicas and the clock" }
  - { name: backups, description: Backups and restores }
  - { name: security, description: "Users, ACLs and sessions" }
security: [{}, { password: [] }, { token: [] }, { certificate: [] }, { session: [] }]

paths:
  /v1/openapi.yaml:
    get:
      operationId: getDescription
      tags: [cluster]
      x-permission: None
      summary: Get this OpenAPI document
      responses:
        "200":
          description: OpenAPI 3.1
          content: { application/yaml: { schema: { type: string } } }

  /v1/schedules:
    get:
      operationId: listSchedules
      tags: [schedules]
      x-permission: Read on the topic; without a topic, only the permitted topics are included
      summary: List pending records
      description: >-
        Without the parameter order, the server chooses the order, which is by due time within a
        partition. With order or recurring, a page is partial if a broker does not respond. Filtering by key
        requires reading the records, so a page may be short or empty, and its cursor continues the search.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/partition" }
        - { $ref: "#/components/parameters/key" }
        - { $ref: "#/components/parameters/key_base64" }
        - { $ref: "#/components/parameters/id" }
        - { $ref: "#/components/parameters/id_base64" }
        - { $ref: "#/components/parameters/id_prefix" }
        - { $ref: "#/components/parameters/id_prefix_base64" }
        - { $ref: "#/components/parameters/due_from" }
        - { $ref: "#/components/parameters/due_to" }
        - { $ref: "#/components/parameters/recurring" }
        - { $ref: "#/components/parameters/order" }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
        - { $ref: "#/components/parameters/explain" }
        - name: last_run
          in: query
          description: Adds last_run to each recurring record. A page then has at most 100 records
          schema: { type: boolean, default: false }
      responses:
        "200":
          description: >-
            One page. A page with fewer records than the limit, or with none, may still have a
            cursor.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Page" }
              example:
                schedules:
                  - topic: orders
                    partition: 0
                    position: "3.1042.0"
                    state: pending
                    due: "2026-11-24T18:00:00.000Z"
                    due_ms: 1795543200000
                    appended_ms: 1795539600123
                    created_ms: 1795539600100
                    id: reminder-7
                    key: customer-7
                    bytes: 63
                  - topic: orders
                    partition: 0
                    position: "3.1043.12"
                    state: pending
                    due: "2026-11-25T08:30:00.000Z"
                    due_ms: 1795595400000
                    appended_ms: 1794518201007
                    created_ms: 1794518201000
                    key_base64: /wA=
                    recurrence: { cron: 30 9 * * MON-FRI, tz: Europe/Berlin, count: 100 }
                    bytes: 2
                next_cursor: bzowOjE3OTU1OTU0MDAwMDA
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/count:
    get:
      operationId: countSchedules
      tags: [schedules]
      x-permission: Describe on the topic; without a topic, only the permitted topics are included
      summary: Count pending records by partition
      description: Reads counters instead of scanning records. next_due takes one index lookup.
      parameters:
        - { $ref: "#/components/parameters/topic" }
      responses:
        "200":
          description: The partitions that have pending records or whose deliveries are paused
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Counts" }
              example:
                pending: 1042
                partitions:
                  - topic: orders
                    partition: 0
                    pending: 1042
                    next_due: "2026-11-24T18:00:00.000Z"
                    next_due_ms: 1795543200000
                    paused: false
                  - { topic: parcels, partition: 3, pending: 0, paused: true }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/histogram:
    get:
      operationId: histogramOfSchedules
      tags: [schedules]
      x-permission: Describe on the topic; without a topic, only the permitted topics are included
      summary: Count pending records by the time until they are due
      parameters:
        - { $ref: "#/components/parameters/topic" }
      responses:
        "200":
          description: >-
            Buckets relative to the current time. The first bucket counts overdue records. The
            earliest million records are counted exactly. The distribution of the rest is estimated
            from a sample, and each bucket reports its estimated part.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Histogram" }
              example:
                now_ms: 1795539600000
                pending: 1042
                estimated: 0
                buckets:
                  - { within_ms: 0, pending: 0, estimated: 0 }
                  - { within_ms: 1000, pending: 2, estimated: 0 }
                  - { within_ms: 60000, pending: 40, estimated: 0 }
                  - { within_ms: null, pending: 1000, estimated: 0 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/timeline:
    get:
      operationId: timelineOfSchedules
      tags: [schedules]
      x-permission: Describe on the topic; without a topic, only the permitted topics are included
      summary: Count pending records by topic and due time
      description: >-
        Bucket i has the records that are due from from + i * step_ms, and before the next bucket. A recurring record
        counts once, at its next run. The counts are exact up to a million pending records. Beyond that, a wide range
        is estimated from a sample, and a bucket with a count above 0 still has a record.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - name: from
          in: query
          description: The start of the first bucket; the default is the server's time
          schema: { $ref: "#/components/schemas/MomentText" }
        - { name: step_ms, in: query, description: The length of a bucket, schema: { type: integer, format: int64, minimum: 1, default: 60000 } }
        - { name: buckets, in: query, schema: { type: integer, format: int64, minimum: 1, maximum: 240, default: 60 } }
      responses:
        "200":
          description: The counts
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Timeline" }
              example:
                now_ms: 1795539600000
                from_ms: 1795539600000
                step_ms: 3600000
                pending: 1042
                before: 0
                after: 1000
                estimated: false
                first_due_ms: 1795539660000
                last_due_ms: 1798131600000
                series: [{ topic: orders, total: 42, counts: [2, 0, 40] }]
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/matches:
    get:
      operationId: countMatches
      tags: [schedules]
      x-permission: Read on the topic; without a topic, only the permitted topics are included
      summary: Count the pending records that match a filter
      description: >-
        Counts what a list or a bulk command with the same filter would reach. One request examines up to 500,000
        index entries, and fewer if it must read their records. Follow the cursor and add up the pages.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/partition" }
        - { $ref: "#/components/parameters/key" }
        - { $ref: "#/components/parameters/key_base64" }
        - { $ref: "#/components/parameters/id" }
        - { $ref: "#/components/parameters/id_base64" }
        - { $ref: "#/components/parameters/id_prefix" }
        - { $ref: "#/components/parameters/id_prefix_base64" }
        - { $ref: "#/components/parameters/due_from" }
        - { $ref: "#/components/parameters/due_to" }
        - { $ref: "#/components/parameters/recurring" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of the count
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Matches" }
              example: { matched: 1042 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/preview:
    post:
      operationId: previewSchedule
      tags: [schedules]
      x-permission: None for an authenticated client; an anonymous client needs Describe on some topic
      summary: Compute the first runs of a schedule
      description: >-
        Nothing is stored. The schedule is checked as if a record had it, except for the limits of a topic.
        With jitter, the runs are one possible outcome.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ScheduleOptions" }
            example: { cron: 30 9 * * MON-FRI, tz: Europe/Berlin, count: 2 }
      responses:
        "200":
          description: The runs
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Preview" }
              example: { runs_ms: [1795595400000, 1795681800000] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/history:
    get:
      operationId: showHistory
      tags: [schedules]
      x-permission: >-
        Read on the topic. A queue is included with Describe on its group, and the reasons of a dead job with Read on
        its dead-letter topic
      summary: Show what has happened to the records with a schedule ID
      description: >-
        The parameter id or id_base64 is required. Without topic, all permitted topics are searched. An unknown ID
        and an unavailable partition both give status 200; see searched and incomplete.
        A page has about 100 events of each topic. For older ones, pass a topic and its next_cursor. Every page has
        the present fate. The first page also has the jobs that the queues list, however old they are.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/id" }
        - { $ref: "#/components/parameters/id_base64" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: The history
          content:
            application/json:
              schema: { $ref: "#/components/schemas/History" }
              example:
                id: invoice-7
                summary: No record with this ID was found in the period that history covers.
                topics: []
                searched: { topics: 1, since: "2026-11-17T17:00:00.000Z", since_ms: 1794934800000 }
                incomplete: false
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/ended:
    get:
      operationId: getEndedSchedule
      tags: [schedules]
      x-permission: Read on the topic
      summary: Show what is remembered of a recurring record that has had its last run
      description: The parameter topic is required, and so is a schedule ID.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/id" }
        - { $ref: "#/components/parameters/id_base64" }
      responses:
        "200":
          description: The ended record, if there is one
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Ended" }
              example: { ended: { partition: 0, every_ms: 86400000, count: 3, runs: 3, kept_until_ms: 1833321600000 } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/jobs:
    get:
      operationId: countCancellableJobs
      tags: [schedules]
      x-permission: Read on the topic
      summary: Count the jobs in share groups that a cancellation by schedule ID would reach
      description: The parameter topic is required, and so is a schedule ID or its prefix. Nothing is changed.
      parameters:
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/partition" }
        - { $ref: "#/components/parameters/id" }
        - { $ref: "#/components/parameters/id_base64" }
        - { $ref: "#/components/parameters/id_prefix" }
        - { $ref: "#/components/parameters/id_prefix_base64" }
      responses:
        "200":
          description: The counts
          content:
            application/json:
              schema: { $ref: "#/components/schemas/CancelledJobs" }
              example: { dropped: 1, running: 0 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    get:
      operationId: getSchedule
      tags: [schedules]
      x-permission: Read on the topic
      summary: Get one pending record with its payload
      responses:
        "200":
          description: The record
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Schedule" }
              example:
                topic: orders
                partition: 0
                position: "3.1042.0"
                state: pending
                due: "2026-11-24T18:00:00.000Z"
                due_ms: 1795543200000
                appended_ms: 1795539600123
                created_ms: 1795539600100
                bytes: 14
                value: the parcel is late
                headers:
                  - { name: trace, value: 4bf92f35 }
                  - { name: raw, value_base64: /wA= }
        default: { $ref: "#/components/responses/Problem" }
    delete:
      operationId: cancelSchedule
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Cancel one pending record
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}/move:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    post:
      operationId: moveSchedule
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Change the due time of one pending record
      description: >-
        The status is 409 if the record would expire by then, or is to be postponed and is no longer pending.
        A run of a recurring record that is brought forward counts toward the caller's quota.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Due" }
            examples:
              time: { value: { due: "2026-11-24T19:00:00+01:00" } }
              milliseconds: { value: { due: 1795543200000 } }
              duration: { value: { in: 1h30m } }
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}/now:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    post:
      operationId: deliverNow
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Make one pending record due now
      description: On a recurring record, this uses up the next run, which counts toward the caller's quota. The status is 409 if the record is paused.
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}/pause:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    post:
      operationId: pauseSchedule
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Pause one recurring record
      description: The record skips its runs until it is resumed, and stays paused if it is declared again.
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/pause:
    post:
      operationId: pauseScheduleById
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Pause one recurring record, by its schedule ID
      description: The record skips its runs until it is resumed, and stays paused if it is declared again.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RecordId" }
            example: { topic: orders, id: monthly-report }
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}/resume:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    post:
      operationId: resumeSchedule
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Resume one recurring record
      description: The record continues with its next regular run, whose time is due_ms.
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/resume:
    post:
      operationId: resumeScheduleById
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Resume one recurring record, by its schedule ID
      description: The record continues with its next regular run, whose time is due_ms.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RecordId" }
            example: { topic: orders, id: monthly-report }
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/{topic}/{partition}/{position}/trigger:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    post:
      operationId: triggerSchedule
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Deliver an extra run of one recurring record
      description: The record's timetable and count do not change, and it may be paused. The run counts toward the caller's quota.
      parameters:
        - { $ref: "#/components/parameters/idempotencyKey" }
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/trigger:
    post:
      operationId: triggerScheduleById
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Deliver an extra run of one recurring record, by its schedule ID
      description: The record's timetable and count do not change, and it may be paused. The run counts toward the caller's quota.
      parameters:
        - { $ref: "#/components/parameters/idempotencyKey" }
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Trigger" }
            example: { topic: orders, id: monthly-report }
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/cancel:
    post:
      operationId: cancelMany
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Cancel a topic's matching pending records, one page at a time
      description: >-
        A request with a schedule ID or its prefix, and without a key or due times, also cancels the
        unfinished and dead jobs of share groups, with its last page. If those cannot be counted, it
        still cancels them. One with a prefix then has jobs_uncounted, and one with an ID fails with 503.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Filter" }
            examples:
              due: { value: { topic: orders, due_from: "2026-11-24T18:00:00Z", limit: 500 } }
              ids: { value: { topic: orders, id_prefix: reminder- } }
      responses:
        "200": { $ref: "#/components/responses/Many" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/move:
    post:
      operationId: moveMany
      tags: [schedules]
      x-permission: Write and Read on the topic
      summary: Change the due time of a topic's matching pending records, one page at a time
      description: >-
        If the first request uses `in`, pass the `due_ms` of its response as `due` for later pages.
        That is not needed in a dry run, or with its `preview`, which fixes the time.
        With `id`, the status is 409 if the record is refused, or is to be postponed and is no longer pending.
        A run of a recurring record that is brought forward counts toward the caller's quota.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/MoveMany" }
            examples:
              first: { value: { topic: orders, key: customer-7, in: PT1H } }
              next: { value: { topic: orders, key: customer-7, due: 1795543200000, cursor: bzow } }
      responses:
        "200": { $ref: "#/components/responses/Many" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics:
    get:
      operationId: listTopics
      tags: [topics]
      x-permission: Describe on each listed topic; bytes needs Describe on the cluster
      summary: List the topics by name
      parameters:
        - { $ref: "#/components/parameters/nameSearch" }
        - name: internal
          in: query
          description: Also list the internal topics
          schema: { type: boolean, default: false }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of topics
          content:
            application/json:
              schema: { $ref: "#/components/schemas/TopicPage" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: createTopic
      tags: [topics]
      x-permission: Create on the topic or on the cluster
      summary: Create a topic
      description: >-
        The rules are those of Kafka's CreateTopics. If the topic exists, the response is 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/TopicRequest" }
            example: { topic: orders, partitions: 3, configs: { retention.ms: "86400000" } }
      responses:
        "200":
          description: The topic, which is durable and ready
          content:
            application/json:
              schema: { $ref: "#/components/schemas/TopicSummary" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    get:
      operationId: describeTopic
      tags: [topics]
      x-permission: Describe on the topic; bytes needs Describe on the cluster
      summary: Show a topic and its partitions
      parameters:
        - name: queues
          in: query
          description: Adds the topic's queues and the preview of its deletion, which asks all brokers
          schema: { type: boolean, default: false }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: The topic with one page of its partitions
          content:
            application/json:
              schema: { $ref: "#/components/schemas/TopicDetail" }
        default: { $ref: "#/components/responses/Problem" }
    delete:
      operationId: deleteTopic
      tags: [topics]
      x-permission: Delete on the topic or on the cluster
      summary: Delete a topic with its records, including the pending ones
      parameters:
        - name: preview
          in: query
          description: >-
            The token from the topic with its queues; needs Describe on the topic. The deletion fails with
            stale-preview if the topic is a new one or has a new queue, or has records, pending records or
            unfinished jobs where it had none. Otherwise it also deletes what has arrived since
          schema: { type: string, minLength: 1 }
      responses:
        "200":
          description: The topic is deleted
          content:
            application/json:
              schema: { $ref: "#/components/schemas/DeletedTopic" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/configs:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    get:
      operationId: showTopicConfigs
      tags: [topics]
      x-permission: DescribeConfigs on the topic
      summary: Show the configs of a topic
      responses:
        "200":
          description: The configs by name
          content:
            application/json:
              schema: { $ref: "#/components/schemas/TopicConfigs" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: changeTopicConfigs
      tags: [topics]
      x-permission: AlterConfigs on the topic
      summary: Change configs of a topic
      description: >-
        Either all changes apply or none does. The list is empty if an ACL denies DescribeConfigs.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ConfigChange" }
            example: { set: { retention.ms: "86400000", cleanup.policy: null } }
      responses:
        "200":
          description: The configs after the change, which is durable unless this was a dry run
          content:
            application/json:
              schema: { $ref: "#/components/schemas/TopicConfigs" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/records:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    get:
      operationId: listRecords
      tags: [topics]
      x-permission: Read on the topic
      summary: Read committed records, merged over the partitions by timestamp
      description: >-
        Give at most one of from, last, offset, time and cursor. Without any, the page begins at the
        earliest record. The records of one partition stay in the order of their offsets. Keys and
        values are cut to 1 KiB, and headers are left out. The request does not wait for records; to
        follow a topic, poll with the cursor. If the offsets of all partitions do not fit into a cursor,
        the response is 400 and asks for a partition.
      parameters:
        - name: partition
          in: query
          description: Read only this partition
          schema: { type: integer, format: int64, minimum: 0 }
        - { $ref: "#/components/parameters/limit" }
        - name: from
          in: query
          description: Begin at the earliest record
          schema: { type: string, enum: [earliest] }
        - name: last
          in: query
          description: Return this many of the newest records, whatever limit is, and a cursor at the end
          schema: { type: integer, format: int64, minimum: 1, maximum: 1000 }
        - name: offset
          in: query
          description: Begin at this offset; requires partition
          schema: { type: integer, format: int64, minimum: 0 }
        - name: time
          in: query
          description: Begin at the first record of each partition with this timestamp or a later one
          schema: { $ref: "#/components/schemas/MomentText" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of records, oldest first
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RecordPage" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: produceRecords
      tags: [topics]
      x-permission: Write on the topic; to auto-create it, also Create on the topic or on the cluster
      summary: Produce one record or a batch
      description: >-
        The body has at most 4 MiB, and may begin with a byte order mark. If any record is invalid,
        nothing is stored. Otherwise each partition stores its records in the order of the request,
        independently of the other partitions. If a partition fails, the problem has the receipts.
        A record whose receipt has an error may have been stored if the status is 503, and was not
        stored if it is 4xx. A client over its produce quota gets 429 with Retry-After.
      parameters:
        - { $ref: "#/components/parameters/idempotencyKey" }
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RecordsRequest" }
            examples:
              one: { value: { value: hello } }
              batch:
                value:
                  records:
                    - { key: customer-7, value: { order: 1017 }, headers: { trace: 4bf9 } }
                    - { value: remind, schedule: { in: 10m, id: reminder-7 }, idempotency_key: r-7 }
      responses:
        "200":
          description: A receipt for each record. All records are durable.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Produced" }
              example:
                receipts:
                  - { partition: 2, offset: 1042, duplicate: false }
                  - { partition: 0, due: "2026-11-24T18:00:00.000Z", due_ms: 1795543200000, duplicate: false }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/records/{partition}/{offset}:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/offsetInPath" }
    get:
      operationId: showRecord
      tags: [topics]
      x-permission: Read on the topic
      summary: Show one committed record with its headers
      responses:
        "200":
          description: The record. Its key, its value and its headers are each cut to 8 MiB
          content:
            application/json:
              schema: { $ref: "#/components/schemas/LogRecord" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/pause:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: pauseTopic
      tags: [topics]
      x-permission: Alter on the topic
      summary: Pause the scheduled deliveries of a topic
      responses:
        "200": { $ref: "#/components/responses/Topic" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/resume:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: resumeTopic
      tags: [topics]
      x-permission: Alter on the topic
      summary: Resume the deliveries of a topic; overdue records are delivered immediately
      responses:
        "200": { $ref: "#/components/responses/Topic" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/clock:
    get:
      operationId: showClock
      tags: [cluster]
      x-permission: Describe on the cluster
      summary: Show the server's clock, and whether a clock jump has paused deliveries
      responses:
        "200": { $ref: "#/components/responses/Clock" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/clock/accept:
    post:
      operationId: acceptClock
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Trust the current clock, and deliver the records that are due according to it
      description: If the clock is already trusted, nothing changes and accepted_ms is absent.
      responses:
        "200": { $ref: "#/components/responses/Clock" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/clock/advance:
    post:
      operationId: advanceClock
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Move the clock of a server for tests forward, and deliver the records that become due
      description: >-
        A server without --dev responds with 409. The clock stops at each due time on the way, so a
        recurring record has all its runs. The response is sent when consumers can read the
        deliveries. If the request fails partway, the problem says how far the clock has moved.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Advance" }
            example: { by: 14d }
      responses:
        "200": { $ref: "#/components/responses/Clock" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/advertised-addr:
    put:
      operationId: setAdvertisedAddr
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Change the --advertised-addr of a server for tests, such as one behind a random port
      description: A server without --dev responds with 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/AdvertisedAddrChange" }
            example: { addr: "localhost:49153" }
      responses:
        "200":
          description: The address that Kafka clients now get
          content:
            application/json:
              schema: { $ref: "#/components/schemas/AdvertisedAddr" }
              example: { addr: "localhost:49153" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore:
    get:
      operationId: showRestore
      tags: [backups]
      x-permission: Describe on the cluster
      summary: Show whether deliveries are held after a restore, and count the overdue records
      description: >-
        A record is overdue if it came from the backup and is due at or before as_of. The counts are
        exact, so the response is 503 while a partition is offline or has no leader.
      parameters:
        - name: as_of
          in: query
          description: The default is the server's time, and the value must not be later
          schema: { $ref: "#/components/schemas/MomentText" }
        - name: topic
          in: query
          description: Selects the restore of one topic, instead of that of the whole server. Needs Describe on the topic
          schema: { type: string }
      responses:
        "200":
          description: The state of the restore
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Restore" }
              example:
                held: true
                backup: 20261124-120000
                taken_at_ms: 1795521600000
                as_of_ms: 1795539600000
                overdue: { one_off: 1200, recurring: 3 }
                topics: [{ topic: reminders, one_off: 1200, recurring: 3 }]
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/finish:
    post:
      operationId: finishRestore
      tags: [backups]
      x-permission: Alter on the cluster
      summary: Deliver or skip the overdue records, and resume deliveries and retention on all brokers
      description: >-
        The hold ends only after every partition has skipped its records. A skip of millions of
        records can end with the problem timed-out. Repeat the request after any 503; it continues
        with the records that are left.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/FinishRestore" }
            example: { overdue: deliver }
      responses:
        "200":
          description: Deliveries are no longer held
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RestoreFinished" }
              example: { was_held: true, backup: 20261124-120000, skipped: { one_off: 0, recurring: 0 } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics:
    get:
      operationId: listTopicRestores
      tags: [backups]
      x-permission: Describe on the cluster. Describe on a topic shows that topic
      summary: List the topics whose restore is unfinished
      responses:
        "200":
          description: The restores
          content:
            application/json:
              schema:
                type: object
                properties:
                  restores: { type: array, items: { $ref: "#/components/schemas/TopicRestore" } }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: beginTopicRestore
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic. Read on each group, and AlterConfigs on each configured one
      summary: Reserve the name of a topic that chronos topic restore is about to send
      description: >-
        The status is 409 if the name is taken or the disks lack the room. A request for the same topic of the
        same backup resumes the restore. This request and the following steps may be repeated after any error.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [topic, backup, source_topic_id, taken_at_ms, leader_epoch, replication_factor, partition_bytes]
              properties:
                topic: { type: string }
                backup: { type: string }
                source_topic_id: { type: string, pattern: "^[0-9a-fA-F]{32}$" }
                taken_at_ms: { type: integer, format: int64, minimum: 1 }
                leader_epoch: { type: integer, format: int64, minimum: 1, description: Above every leader epoch in the batches }
                replication_factor: { type: integer, format: int64, minimum: 1 }
                partition_bytes: { type: array, items: { type: integer, format: int64, minimum: 0 } }
                configs: { type: object, additionalProperties: { type: string } }
                defaults: { type: object, additionalProperties: { type: string } }
                feature_level: { type: integer, format: int64, description: The feature level that the batches need }
                groups: { type: array, items: { type: string, contentEncoding: base64 } }
                configured_groups: { type: array, items: { type: string, contentEncoding: base64 } }
                dry_run: { type: boolean }
      responses:
        "200":
          description: The restore
          content: { application/json: { schema: { $ref: "#/components/schemas/TopicRestore" } } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics/{topic}:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    delete:
      operationId: abortTopicRestore
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic
      summary: Delete an incoming topic with its files and the groups' positions in it
      responses:
        "200":
          description: The outcome
          content:
            application/json:
              schema:
                type: object
                properties:
                  topic: { type: string }
                  aborted: { type: boolean, description: False if no such topic was incoming }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics/{topic}/batches:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: appendRestoredBatches
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic
      summary: Append record batches to one log of an incoming topic, on all its running brokers
      description: >-
        A broker ignores the batches that it has, and all of them if its log ends below from. An empty body only asks for the end.
      parameters:
        - { name: topic_id, in: query, required: true, schema: { type: string, pattern: "^[0-9a-fA-F]{32}$" } }
        - { name: partition, in: query, required: true, schema: { type: integer, format: int64, minimum: 0 } }
        - { name: log, in: query, required: true, schema: { type: string, enum: [partition, staging] } }
        - { name: first, in: query, required: true, description: The offset at which the log begins, schema: { type: integer, format: int64, minimum: 0 } }
        - { name: from, in: query, required: true, description: The end of the previous batches, schema: { type: integer, format: int64, minimum: 0 } }
        - { name: gaps_below, in: query, required: true, description: Compaction may have removed records below it, schema: { type: integer, format: int64, minimum: 0 } }
      requestBody:
        required: true
        content: { application/octet-stream: { schema: { type: string, format: binary } } }
      responses:
        "200":
          description: Where the client must continue
          content:
            application/json:
              schema:
                type: object
                properties:
                  end: { type: integer, format: int64, description: The lowest end offset among the brokers }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics/{topic}/partitions:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: completeRestoredPartition
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic
      summary: Make one partition of an incoming topic durable
      description: >-
        Repeat the request while the outcome is busy. If it is behind, first send the batches that a broker lacks.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [topic_id, partition, producers]
              properties:
                topic_id: { type: string, pattern: "^[0-9a-fA-F]{32}$" }
                partition: { type: integer, format: int64, minimum: 0 }
                start: { type: integer, format: int64, minimum: 0 }
                staging_start: { type: integer, format: int64, minimum: 0 }
                producers: { type: string, contentEncoding: base64, description: A producer snapshot at the ends of both logs }
      responses:
        "200":
          description: The outcome
          content:
            application/json:
              schema:
                type: object
                properties:
                  outcome: { type: string, x-extensible-enum: [complete, busy, behind] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics/{topic}/groups:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: restorePosition
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic. Read on the group, and AlterConfigs with configs
      summary: Store a group's position in an incoming topic
      description: >-
        The group gets the configs only if it has none.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [topic_id, group]
              properties:
                topic_id: { type: string, pattern: "^[0-9a-fA-F]{32}$" }
                group: { type: string, contentEncoding: base64 }
                is_share: { type: boolean }
                offsets: { type: array, description: The committed offsets by partition }
                shares: { type: array, description: The progress of a share group by partition }
                configs: { type: object, additionalProperties: { type: string } }
      responses:
        "200":
          description: The outcome
          content:
            application/json:
              schema:
                type: object
                properties:
                  skipped: { type: string, description: "Why the group cannot take the position, if it cannot" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/restore/topics/{topic}/publish:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: publishTopic
      tags: [backups]
      x-permission: Alter on the cluster, and Create and Write on the topic
      summary: Make an incoming topic visible to clients, with its deliveries and retention held
      description: >-
        Every partition must be complete on its running brokers, and those must be a majority.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [topic_id]
              properties:
                topic_id: { type: string, pattern: "^[0-9a-fA-F]{32}$" }
      responses:
        "200":
          description: The outcome
          content:
            application/json:
              schema:
                type: object
                properties:
                  incomplete: { type: string, description: "What the brokers lack, unless the topic is published" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster:
    get:
      operationId: showCluster
      tags: [cluster]
      x-permission: Describe on the cluster
      summary: Show the brokers, replica groups and partition health of the cluster
      description: Returns the responding broker's view. It contacts no other broker, so it works without a quorum.
      responses:
        "200":
          description: The state of the cluster
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Cluster" }
              example: { cluster: false }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/upgrade:
    post:
      operationId: upgradeCluster
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Raise the feature level of a cluster to this version's
      description: >-
        Every broker that is not named as lost must run this version. Older versions cannot start
        afterwards.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Upgrade" }
            example: {}
      responses:
        "200":
          description: The cluster is at the new level
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Upgraded" }
              example: { from_feature_level: 7, feature_level: 8 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/recover:
    post:
      operationId: recoverCluster
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Plan or carry out the recovery of replica groups that have lost their quorum
      description: >-
        Without plan_id, the request returns the plan and changes nothing. With the plan's ID, it
        executes the plan. The request is rejected if a lost broker is reachable, or if any other
        broker is not. After a 503, request the plan again and execute the new plan. A broker also
        serves this route while it waits for a quorum.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Recovery" }
            examples:
              plan: { value: { lost: [2, 3] } }
              confirm: { value: { lost: [2, 3], plan_id: 80712c6d02bfb069, accept_loss: true } }
      responses:
        "200":
          description: The plan
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RecoveryPlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/drain:
    get:
      operationId: showDrain
      tags: [cluster]
      x-permission: Describe on the cluster
      summary: Show whether a broker is drained, and which replica groups it leads
      parameters:
        - { name: broker, in: query, required: true, schema: { type: integer, format: int64, minimum: 0 } }
      responses:
        "200": { $ref: "#/components/responses/Drain" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: drainBroker
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Make a broker give up its leaderships, or let it lead again
      description: >-
        The broker keeps its replicas, and stays drained through restarts. The response does not wait for
        the leaderships to move.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/DrainRequest" }
            example: { broker: 2 }
      responses:
        "200": { $ref: "#/components/responses/Drain" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/remove:
    post:
      operationId: removeBrokers
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Move all replicas off some brokers, and remove the brokers permanently
      description: >-
        The brokers may be running or down. The request is refused if fewer brokers than replicas would
        remain.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RemoveRequest" }
            example: { brokers: [2] }
      responses:
        "200": { $ref: "#/components/responses/OperationPlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/balance:
    post:
      operationId: balanceCluster
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Spread replicas and leaderships evenly over the brokers and racks
      description: >-
        Partitions whose replicas a user has chosen do not move.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/BalanceRequest" }
            example: { dry_run: true }
      responses:
        "200": { $ref: "#/components/responses/OperationPlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/move:
    post:
      operationId: movePartitions
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Move partitions of a topic to the given brokers
      description: >-
        The request is refused if a running operation moves one of the partitions elsewhere.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/PartitionMoveRequest" }
            example: { topic: orders, partitions: [3], to: [4, 5, 6] }
      responses:
        "200": { $ref: "#/components/responses/OperationPlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/replicas:
    post:
      operationId: changeReplicas
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Change the replication factor of a topic
      description: >-
        The cluster chooses the brokers.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ReplicasRequest" }
            example: { topic: orders, replication_factor: 5 }
      responses:
        "200": { $ref: "#/components/responses/OperationPlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/cancel:
    post:
      operationId: cancelOperations
      tags: [cluster]
      x-permission: Alter on the cluster
      summary: Cancel one running operation, or all
      description: >-
        Finished moves stay, and the others return to their old replicas.
        The status is 409 if there is nothing to cancel.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/CancelRequest" }
            example: { operation: 7 }
      responses:
        "200":
          description: The IDs of the cancelled operations
          content:
            application/json:
              schema: { $ref: "#/components/schemas/CancelledOperations" }
              example: { cancelled: [7] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/operations:
    get:
      operationId: listOperations
      tags: [cluster]
      x-permission: Describe on the cluster
      summary: List the running operations and the last 16 that have ended, with their progress
      description: >-
        The route works without a quorum. An operation that another broker has just started may be
        missing for a moment. The status is 409 on a single node.
      responses:
        "200":
          description: The operations, sorted by ID
          content:
            application/json:
              schema: { $ref: "#/components/schemas/OperationList" }
              example:
                operations:
                  - { id: 7, kind: remove, brokers: [2], state: running, started_ms: 1795543200000, moves: 6,
                      moves_done: 2, bytes: 6000000000, bytes_done: 2500000000, time_left_ms: 70000 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/backup/cuts:
    post:
      operationId: takeCut
      tags: [backups]
      x-permission: Read on the cluster
      summary: Take a consistent cut of all partitions, from which a backup is read
      description: >-
        The brokers keep the cut's data until it is released, or until a minute passes without a renewal.
        The status is 503 unless every partition has a leader, or may be missing. The audit mode also
        enforces the permission of the backup routes.
      parameters:
        - name: may_lack
          in: query
          description: >-
            The topics whose unavailable partitions the cut may lack, separated by commas. In a name, *
            stands for any characters. Only a lone * includes the internal topics.
          schema: { type: string }
      responses:
        "200":
          description: The cut
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Cut" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/backup/cuts/{id}:
    parameters:
      - { $ref: "#/components/parameters/cutInPath" }
    delete:
      operationId: releaseCut
      tags: [backups]
      x-permission: Read on the cluster
      summary: Let the brokers free the data that they keep for a cut
      responses:
        "200":
          description: An empty object
          content: { application/json: { schema: { type: object } } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/backup/cuts/{id}/renew:
    parameters:
      - { $ref: "#/components/parameters/cutInPath" }
    post:
      operationId: renewCut
      tags: [backups]
      x-permission: Read on the cluster
      summary: Keep a cut for another minute
      description: The status is 410 if a broker no longer has the cut.
      responses:
        "200":
          description: An empty object
          content: { application/json: { schema: { type: object } } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/backup/cuts/{id}/batches:
    parameters:
      - { $ref: "#/components/parameters/cutInPath" }
    get:
      operationId: readBatches
      tags: [backups]
      x-permission: Read on the cluster
      summary: Read record batches of one log in a cut
      description: >-
        Any broker serves the request. It is restricted to the same clients as a write request. The status
        is 410 if the cut is gone, and 409 if another batch than the one in after_epoch and after_crc ends
        at from.
      parameters:
        - { name: broker, in: query, required: true, description: The partition's broker in the cut, schema: { type: integer, format: int64, minimum: 0 } }
        - { name: topic_id, in: query, required: true, schema: { type: string, pattern: "^[0-9a-fA-F]{32}$" } }
        - { name: partition, in: query, required: true, schema: { type: integer, format: int64, minimum: 0 } }
        - { name: log, in: query, required: true, schema: { type: string, enum: [partition, staging] } }
        - { name: from, in: query, required: true, description: "The log's start, or the end of a batch", schema: { type: integer, format: int64, minimum: 0 } }
        - { name: after_epoch, in: query, description: The leader epoch of the batch that ends at from, schema: { type: integer, format: int64 } }
        - { name: after_crc, in: query, description: The checksum of that batch, schema: { type: integer, format: int64, minimum: 0 } }
        - name: max_bytes
          in: query
          description: Limits the response, unless its first batch is larger. A value above the default has no effect
          schema: { type: integer, format: int64, minimum: 0, default: 4194304 }
      responses:
        "200":
          description: One or more whole batches, as the log stores them
          content: { application/octet-stream: { schema: { type: string, format: binary } } }
        default: { $ref: "#/components/responses/Problem" }

  /v1/backup/last:
    get:
      operationId: showLastBackup
      tags: [backups]
      x-permission: Describe on the cluster
      summary: Show the newest backup that a running broker knows of
      responses:
        "200": { $ref: "#/components/responses/LastBackup" }
        default: { $ref: "#/components/responses/Problem" }
    put:
      operationId: recordBackup
      tags: [backups]
      x-permission: Read on the cluster
      summary: Tell the brokers that a backup is complete, for their metrics and the console
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [id, taken_at_ms]
              properties:
                id: { type: string, pattern: "^[0-9A-Za-z._:-]{1,128}$" }
                taken_at_ms: { type: integer, format: int64, minimum: 1, description: That of the backup's cut }
                bytes: { type: integer, format: int64, minimum: 0 }
      responses:
        "200": { $ref: "#/components/responses/LastBackup" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/overview:
    get:
      operationId: showOverview
      tags: [cluster]
      x-permission: Describe on a topic shows that topic, and Describe on the cluster shows health, traffic and limits
      summary: Summarize the pending records, health, traffic and limits of the whole cluster
      description: >-
        The response is cheap enough to poll. Health and limits may be 5 seconds old. With thousands of
        partitions, the pending counts may be 10 seconds old.
      responses:
        "200":
          description: The summary
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Overview" }
              example:
                now_ms: 1795543200000
                version: chronos 0.7.0, go1.27.0 linux/amd64
                pending: 12
                topics_with_pending: 1
                topics: [{ topic: orders, pending: 12, next_due_ms: 1795543260000, paused: false }]
        default: { $ref: "#/components/responses/Problem" }

  /v1/brokers:
    get:
      operationId: listBrokers
      tags: [cluster]
      x-permission: Describe on the cluster
      summary: List the brokers with their partitions, disks and certificates
      responses:
        "200":
          description: The brokers, sorted by node ID. A single node lists itself
          content:
            application/json:
              schema: { $ref: "#/components/schemas/BrokerList" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues:
    post:
      operationId: createQueue
      tags: [queues]
      x-permission: >-
        Describe on the group, and the permissions of chronos queue create for the steps that are
        missing. An update needs AlterConfigs on what it changes, and Alter on the topic to add partitions.
      summary: Create a job queue with retries and a dead-letter topic, or change its settings
      description: >-
        Creates what is missing of the topic, the dead-letter topic and the share group. The request
        is safe to repeat, and never moves an offset. If an existing setting contradicts the request,
        nothing changes, and the response is 409 with `conflicts`. With `update`, the given fields
        replace the existing settings instead, as in chronos apply, and the other settings stay.
        A new queue gets all records of an existing topic, except the jobs that were cancelled or replaced.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/NewQueue" }
            example: { name: mails, attempts: 4, backoff: 10s }
      responses:
        "200":
          description: The plan that was applied or, in a dry run, validated
          content:
            application/json:
              schema: { $ref: "#/components/schemas/QueuePlan" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues/{topic}/records:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: enqueueJobs
      tags: [queues]
      x-permission: Write on the topic
      summary: Enqueue one job or a batch
      description: Like producing to the queue's topic, but a missing topic gets 404 and is not created.
      parameters:
        - { $ref: "#/components/parameters/idempotencyKey" }
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RecordsRequest" }
      responses:
        "200":
          description: A receipt for each record. All records are durable.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Produced" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues/{topic}/runs:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: changeRuns
      tags: [queues]
      x-permission: Write on the topic. To retry, terminate or delete, also Read
      summary: Start, signal, cancel, retry, terminate or delete runs of workflows
      description: >-
        The requests for one run take effect in their order. After an error, some may have taken effect.
        A start with an id and a signal with an idempotency_key are safe to repeat.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RunRequests" }
            example: { requests: [{ op: start, id: invoice-7, workflow: dunning, data: { invoice: 7 } }] }
      responses:
        "200":
          description: A result for each request. All changes are durable.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RunResults" }
        default: { $ref: "#/components/responses/Problem" }
    get:
      operationId: listRuns
      tags: [queues]
      x-permission: Read on the topic
      summary: List the runs of a workflow queue
      parameters:
        - { name: state, in: query, schema: { $ref: "#/components/schemas/RunState" } }
        - { name: workflow, in: query, schema: { type: string } }
        - { name: version, in: query, schema: { type: integer, format: int64, minimum: 1 } }
        - { name: parent, in: query, description: Only the children of the run with this ID, schema: { type: string } }
        - { name: id_prefix, in: query, schema: { type: string } }
        - { name: limit, in: query, schema: { type: integer, format: int64, minimum: 1, maximum: 1000, default: 100 } }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: A page, sorted by partition and ID
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RunList" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues/{topic}/runs/count:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    get:
      operationId: countRuns
      tags: [queues]
      x-permission: Describe on the topic
      summary: Count the runs of a workflow queue by state
      responses:
        "200":
          description: The counts
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RunCounts" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues/{topic}/runs/wait:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: waitForRuns
      tags: [queues]
      x-permission: Read on the topic
      summary: Wait for the first of several runs to end
      description: >-
        The response has at least one run that has ended, with its result, or none at the timeout.
        It may leave out others that have ended, so ask again for the rest. A run may start meanwhile.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RunWait" }
      responses:
        "200":
          description: Runs that have ended
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RunList" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/queues/{topic}/run:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    get:
      operationId: showRun
      tags: [queues]
      x-permission: Read on the topic
      summary: Show a run, or wait for its end
      parameters:
        - { name: id, in: query, required: true, schema: { type: string } }
        - { name: wait, in: query, description: "How long to wait for the end, with a unit. The server waits at most 45 s", schema: { type: string } }
        - { name: values, in: query, description: Add all that the run has stored, schema: { type: boolean, default: false } }
      responses:
        "200":
          description: The run
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Run" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares:
    get:
      operationId: listShares
      tags: [queues]
      x-permission: Describe on the cluster lists all groups, and Describe on a group lists that group
      summary: List the share groups of all running brokers
      description: >-
        Without parameters, the response has all groups. With any parameter it is a page, and a
        broker that does not respond makes it partial instead of failing the request.
      parameters:
        - name: counts
          in: query
          description: Adds members, topics and jobs to each group that the caller may describe
          schema: { type: boolean, default: false }
        - { name: search, in: query, description: "Only groups whose ID contains this text, in any letter case", schema: { type: string } }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: The groups, sorted by ID
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ShareList" }
              example: { groups: [{ group: mailers, state: Stable }] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    get:
      operationId: describeShare
      tags: [queues]
      x-permission: Describe on the group and on the topics of its members
      summary: Show a share group's members and its progress in each partition
      parameters:
        - name: details
          in: query
          description: Add the scheduled jobs, the retry policies and the history. This asks every broker
          schema: { type: boolean, default: false }
      responses:
        "200":
          description: The group's durable state
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Share" }
              example:
                group: mailers
                state: Stable
                dead_letter_topic: dlq.mails
                lag: 52
                members:
                  - { member_id: m-1, client_id: kgo, client_host: /192.0.2.7, topics: [mails], partitions: 1 }
                partitions:
                  - topic: mails
                    partition: 0
                    start: 40
                    end: 100
                    lag: 52
                    in_flight: 4
                    ready: 0
                    waiting: 2
                    dead: 0
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/reset:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: resetShare
      tags: [queues]
      x-permission: Read on the group and on each topic that is reset
      summary: Reset the start offsets of a share group that has no members
      description: >-
        All records from the new offsets on are delivered as if for the first time, except the jobs
        that were cancelled or replaced before any group had completed them. If the request
        names a topic, a missing group is created.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Reset" }
            examples:
              all: { value: { to: earliest, dry_run: true } }
              one: { value: { topic: mails, partition: 3, to_offset: 1042 } }
              time: { value: { to_time: "2026-11-24T18:00:00Z" } }
      responses:
        "200":
          description: The changes, which are durable unless this was a dry run
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ShareMoves" }
              example: { moves: [{ topic: mails, partition: 3, from: 2000, to: 1042 }] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/redrive:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: redriveShare
      tags: [queues]
      x-permission: >-
        Read on the group and on its dead-letter topic. Each dead letter needs Write on its source
        topic, and also Read if it does not contain the original record.
      summary: Redrive a share group's dead letters, one step at a time
      description: >-
        Appends the dead-lettered records to their source partitions as new records. The group
        stores its progress, so each request continues where the previous one ended. Repeat the
        request until `left` is 0, and pass the `until` of the first response. Otherwise a record
        that immediately fails again is redriven forever. Other share groups skip the records,
        unless all_groups is true. With a filter, also pass each `next_cursor` as `cursor`. The dead
        letters that the filter does not select stay, and no later redrive sends the selected ones.
        The records count toward the caller's quota producer_byte_rate. Above it, the status is 429.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Redrive" }
            examples:
              count: { value: { dry_run: true } }
              next: { value: { limit: 500, until: [1200, 34] } }
              key: { value: { key: customer-7, dead_from: "2026-11-24T18:00:00Z" } }
      responses:
        "200":
          description: The durable result of this step
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Redriven" }
              example: { topic: dlq.mails, sent: 498, others: 2, lost: 0, left: 734, until: [1200, 34] }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/jobs:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    get:
      operationId: listJobs
      tags: [queues]
      x-permission: >-
        Describe on the group. The list has the topics on which the caller has Read. Dead letters
        need Read on the dead-letter topic.
      summary: List a page of a share group's unfinished and dead jobs
      description: >-
        By default, the unfinished jobs come first, by topic, partition and offset. The dead letters follow in the
        order of their topic. A request reads about 64 MiB at most, so a short or empty page can have
        a cursor. A job that changes its state between two pages may be listed twice or not at all.
      parameters:
        - name: state
          in: query
          description: Filter by a comma-separated list of ready, running (or acquired), retrying (or waiting), blocked and dead
          schema: { type: string, minLength: 1 }
        - { $ref: "#/components/parameters/topic" }
        - { $ref: "#/components/parameters/partition" }
        - name: offset
          in: query
          description: Filter by the offset of the original record; requires topic and partition
          schema: { type: integer, format: int64, minimum: 0 }
        - { name: key, in: query, description: Filter by record key, schema: { type: string, minLength: 1 } }
        - { $ref: "#/components/parameters/key_base64" }
        - { name: id, in: query, description: Filter by schedule ID, schema: { type: string, minLength: 1 } }
        - { $ref: "#/components/parameters/id_base64" }
        - name: failure
          in: query
          description: Filter by a part of the reason of the last failure, in any letter case
          schema: { type: string, minLength: 1 }
        - name: first_per_partition
          in: query
          description: List only the first matching job of each partition, and no dead letters. This finds the oldest job
          schema: { type: boolean, default: false }
        - name: order
          in: query
          description: >-
            With newest_failure, the retrying jobs and the dead letters of all partitions come first, the
            newest failure first. A retrying job without `failed_at_ms` comes first. The other
            jobs follow by position. A request may read three times as much as usual. A page has
            `unordered` if that order has reached its limits
          schema: { type: string, enum: [position, newest_failure], default: position }
        - name: values
          in: query
          description: Include the first 256 bytes of each value. A dead job needs Read on its own topic for that
          schema: { type: boolean, default: false }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
        - { $ref: "#/components/parameters/explain" }
      responses:
        "200":
          description: The jobs, without their headers
          content:
            application/json:
              schema: { $ref: "#/components/schemas/JobPage" }
              example:
                jobs:
                  - topic: mails
                    partition: 0
                    offset: 1042
                    state: waiting
                    key: customer-7
                    attempts: 2
                    next_attempt_ms: 1795543200000
                    failure: exit status 1
                next_cursor: AAAAAAAAAAAAAAQTbWFpbHM
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/jobs/retry:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: retryJobs
      tags: [queues]
      x-permission: >-
        Read on the group. The request affects the topics on which the caller has Read. Dead jobs
        also need Read on the dead-letter topic.
      summary: End the backoffs of many jobs, one step at a time
      description: >-
        Makes the selected retrying jobs ready. They keep their attempts. With `id`, dead jobs are redriven,
        which needs Write on their topic. Other dead jobs need a redrive.
        One request handles up to 10,000 jobs, and is safe to repeat. Pass each `next_cursor` as
        `cursor` until a response has none.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/JobSelection" }
            example: { failure: timeout }
      responses:
        "200":
          description: The durable result of this step
          content:
            application/json:
              schema: { $ref: "#/components/schemas/JobsChanged" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/jobs/drop:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: dropJobs
      tags: [queues]
      x-permission: >-
        Read on the group. The request affects the topics on which the caller has Read. Dead jobs
        also need Read on the dead-letter topic.
      summary: Drop many jobs or purge a queue, one step at a time
      description: >-
        Drops the selected jobs, also while workers are connected. A running job finishes its attempt,
        and is dropped if that fails. Dead jobs are selected only if `state` names them.
        One request handles up to 10,000 jobs, and is safe to repeat. Pass each `next_cursor` as
        `cursor` until a response has none.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/JobSelection" }
            example: { state: [retrying], key: customer-7, dry_run: true }
      responses:
        "200":
          description: The durable result of this step
          content:
            application/json:
              schema: { $ref: "#/components/schemas/JobsChanged" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/jobs/{topic}/{partition}/{offset}:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/offsetInPath" }
      - { $ref: "#/components/parameters/dead_letter" }
    get:
      operationId: showJob
      tags: [queues]
      x-permission: >-
        Describe on the group and Read on the topic. A dead job also needs Read on the dead-letter
        topic.
      summary: Show one job with its value and headers
      responses:
        "200":
          description: The job
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Job" }
              example:
                topic: mails
                partition: 0
                offset: 7
                state: dead
                attempts: 5
                dead_letter: { topic: dlq.mails, partition: 0, offset: 17, at_ms: 1795543200000, message: Offset rejected by client. }
                value: nobody
        default: { $ref: "#/components/responses/Problem" }
    delete:
      operationId: dropJob
      tags: [queues]
      x-permission: Read on the group and on the topic. A dead job also needs Read on the dead-letter topic.
      summary: Drop one job, so that it is neither delivered nor redriven
      description: A job that a worker holds, or whose dead letter is not written yet, gets 409.
      responses:
        "200": { $ref: "#/components/responses/JobChange" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/jobs/{topic}/{partition}/{offset}/retry:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/offsetInPath" }
      - { $ref: "#/components/parameters/dead_letter" }
    post:
      operationId: retryJob
      tags: [queues]
      x-permission: Read on the group and on the topic. A dead job also needs the permissions of a redrive.
      summary: End the backoff of a waiting job, or redrive a dead job
      description: A job that is acquired or blocked, or whose dead letter is not written yet, gets 409.
      responses:
        "200": { $ref: "#/components/responses/JobChange" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/receive:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: receiveJobs
      tags: [workers]
      x-permission: Read on the group and on the topic of each job, and for runs also Write on the topic
      summary: Wait for jobs, and lock them
      description: >-
        The jobs come from the topics in which the group has state and which the caller may read. The
        response is sent as soon as there is one. A client that disconnects costs no job an attempt.
      requestBody:
        required: false
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Receive" }
            example: { max: 10, wait: 20s }
      responses:
        "200":
          description: The jobs, or none if the wait has ended or the server is stopping
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Received" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/complete:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: completeJobs
      tags: [workers]
      x-permission: Read on the group and on the topic of each job
      summary: Finish jobs successfully
      description: >-
        It is safe to repeat, at any broker.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/JobReceipts" }
            example: { receipt: RECEIPT }
      responses:
        "200": { $ref: "#/components/responses/Settlement" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/fail:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: failJobs
      tags: [workers]
      x-permission: Read on the group and on the topic of each job
      summary: Fail the attempts of jobs
      description: >-
        It is safe to repeat, at any broker.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/FailJobs" }
            example: { receipt: RECEIPT, reason: The mailbox is full, retry_in: 30s }
      responses:
        "200": { $ref: "#/components/responses/Settlement" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/extend:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: extendJobs
      tags: [workers]
      x-permission: Read on the group and on the topic of each job
      summary: Start the locks of jobs again
      description: >-
        It is safe to repeat, at any broker.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/JobReceipts" }
            example: { receipts: [RECEIPT] }
      responses:
        "200": { $ref: "#/components/responses/Settlement" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/defer:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: deferJobs
      tags: [workers]
      x-permission: Read on the group and on the topic of each job
      summary: Put jobs off without using an attempt
      description: >-
        It is safe to repeat, at any broker.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/DeferJobs" }
            example: { receipt: RECEIPT, in: 5m }
      responses:
        "200": { $ref: "#/components/responses/Settlement" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/commit:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: commitRuns
      tags: [workers]
      x-permission: Read on the group, and Read and Write on the topic
      summary: Store what the workers of runs have done
      description: >-
        Each commit is atomic, and safe to repeat at any broker. One that suspends or ends its run also finishes the job.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/RunCommits" }
            example: { commits: [{ receipt: RECEIPT, id: invoice-7, revision: "3.0.0", inputs: 0, end: { state: completed } }] }
      responses:
        "200":
          description: A result for each commit
          content:
            application/json:
              schema: { $ref: "#/components/schemas/RunResults" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/pause:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: pauseShare
      tags: [queues]
      x-permission: AlterConfigs on the group
      summary: Stop handing out a share group's jobs, by setting chronos.share.paused
      responses:
        "200": { $ref: "#/components/responses/ShareSettings" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/resume:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: resumeShare
      tags: [queues]
      x-permission: AlterConfigs on the group
      summary: Hand out the jobs of a paused share group again
      responses:
        "200": { $ref: "#/components/responses/ShareSettings" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/shares/{group}/limits:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    get:
      operationId: showShareLimits
      tags: [queues]
      x-permission: DescribeConfigs on the group
      summary: Show a share group's limits, ordering and priorities
      responses:
        "200": { $ref: "#/components/responses/ShareSettings" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: changeShareLimits
      tags: [queues]
      x-permission: >-
        AlterConfigs on the group. The fields of a new queue also need Describe on the group, DescribeConfigs on both
        topics, AlterConfigs on a topic that they change, and Alter on the topic to add partitions.
      summary: Change a queue's settings, or a share group's limits, ordering or priorities
      description: >-
        Takes the fields of `POST /v1/queues`, as chronos queue config takes the flags of chronos queue create, and
        returns the `plan`. A missing queue gets 404. A field that the body does not have keeps its value. The change
        of the group is atomic. `priorities` and the other names of the response's `limits` need a request of their own.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ChangeLimits" }
            examples:
              queue: { value: { attempts: 4, rate: 30/min, dead_letter_retention: 90d } }
              set: { value: { rate_limit: 30/min, concurrency_limit: 10 } }
              weights: { value: { priorities: [{ topic: urgent, weight: 3 }, { topic: bulk, weight: 1 }] } }
              remove: { value: { rate_limit: 0, priorities: [] } }
      responses:
        "200": { $ref: "#/components/responses/ShareSettings" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups:
    get:
      operationId: listGroups
      tags: [groups]
      x-permission: Describe on the cluster, or on each listed group
      summary: List the consumer groups by ID
      description: >-
        Share groups are not listed. Without Describe on a group, its entry has no members, topics or
        lag.
      parameters:
        - { $ref: "#/components/parameters/nameSearch" }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of groups, which ends early if they have very many partitions
          content:
            application/json:
              schema: { $ref: "#/components/schemas/GroupPage" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    get:
      operationId: describeGroup
      tags: [groups]
      x-permission: Describe on the group; only topics with Describe are shown
      summary: Show the members and the lag of a consumer group
      description: >-
        If the group's coordinator is unreachable, the state is Unknown and the lists are empty.
      parameters:
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: The group with one page of its partitions
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ConsumerGroup" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/groups/{group}/reset:
    parameters:
      - { $ref: "#/components/parameters/groupInPath" }
    post:
      operationId: resetGroup
      tags: [groups]
      x-permission: Read on the group and on each topic that is reset
      summary: Reset the committed offsets of a consumer group
      description: >-
        While the group has members, only a dry run works. If the request names a topic, a missing group
        is created. With `preview`, it commits the offsets of the dry run, unless the group has moved since.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Reset" }
            example: { topic: orders, to: earliest, dry_run: true }
      responses:
        "200":
          description: The changes, which are durable unless this was a dry run
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ShareMoves" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/users:
    get:
      operationId: listUsers
      tags: [security]
      x-permission: Describe on the cluster
      summary: List the stored users by name
      parameters:
        - { $ref: "#/components/parameters/nameSearch" }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of users, which is empty if authorization is off
          content:
            application/json:
              schema: { $ref: "#/components/schemas/UserPage" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: saveUser
      tags: [security]
      x-permission: Alter on the cluster, in the audit mode too
      summary: Create a user, or change its password
      description: >-
        If authorization is off, the response is 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/UserPassword" }
            example: { user: billing, password: correct horse battery staple }
      responses:
        "200":
          description: The password is durable
          content:
            application/json:
              schema: { $ref: "#/components/schemas/SavedUser" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/password:
    post:
      operationId: changeOwnPassword
      tags: [security]
      x-permission: None, but the request needs the caller's current password
      summary: Change the caller's own password
      description: >-
        The request must use Basic authentication. If authorization is off, or the caller is not a
        stored user, the response is 409.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/OwnPassword" }
            example: { password: correct horse battery staple }
      responses:
        "200":
          description: The password is durable
          content:
            application/json:
              schema: { $ref: "#/components/schemas/SavedUser" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/users/{user}:
    parameters:
      - { name: user, in: path, required: true, description: Percent-encoded like a group ID, schema: { type: string } }
    delete:
      operationId: deleteUser
      tags: [security]
      x-permission: Alter and Describe on the cluster; Alter in the audit mode too
      summary: Delete a user and its Allow ACLs
      description: >-
        Deny ACLs and quotas stay, and the user's pending records are still delivered. Callers cannot
        delete themselves.
      responses:
        "200":
          description: The user is deleted
          content:
            application/json:
              schema: { $ref: "#/components/schemas/DeletedUser" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/acls:
    get:
      operationId: listACLs
      tags: [security]
      x-permission: Describe on the cluster
      summary: List the ACLs by principal
      description: >-
        The search covers the principal and the resource. If authorization is off, the response is 409.
      parameters:
        - { $ref: "#/components/parameters/nameSearch" }
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: One page of ACLs
          content:
            application/json:
              schema: { $ref: "#/components/schemas/ACLPage" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: createACLs
      tags: [security]
      x-permission: Alter on the cluster, in the audit mode too
      summary: Create ACLs, either all or none
      description: >-
        An ACL that can match no request is invalid.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ACLs" }
            example:
              acls:
                - principal: "User:billing"
                  host: "*"
                  permission: Allow
                  operation: Read
                  resource_type: Topic
                  resource: orders
                  pattern: Literal
      responses:
        "200":
          description: The ACLs are durable
          content:
            application/json:
              schema: { $ref: "#/components/schemas/CreatedACLs" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/acls/delete:
    post:
      operationId: deleteACLs
      tags: [security]
      x-permission: Alter on the cluster, in the audit mode too
      summary: Delete exactly the given ACLs, either all or none
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/ACLs" }
            example:
              acls:
                - principal: "User:billing"
                  host: "*"
                  permission: Allow
                  operation: Read
                  resource_type: Topic
                  resource: orders
                  pattern: Literal
      responses:
        "200":
          description: The deletion is durable
          content:
            application/json:
              schema: { $ref: "#/components/schemas/DeletedACLs" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/session:
    get:
      operationId: showSession
      tags: [security]
      x-permission: None
      summary: Show the caller's principal
      description: On a server without logins, every caller is anonymous.
      responses:
        "200": { $ref: "#/components/responses/Session" }
        default: { $ref: "#/components/responses/Problem" }
    post:
      operationId: logIn
      tags: [security]
      x-permission: None
      summary: Exchange a password or a token for a session cookie
      description: >-
        The session is valid at every broker. It ends after eight hours, when the password changes,
        when the token expires, or when this broker stops. On a server without logins, the response is 409.
        Behind a proxy with its own login, send the credentials in the header Chronos-Authorization.
      security: [{ password: [] }, { token: [] }]
      responses:
        "200": { $ref: "#/components/responses/Session" }
        default: { $ref: "#/components/responses/Problem" }
    delete:
      operationId: logOut
      tags: [security]
      x-permission: None
      summary: End the session at every broker, and delete its cookie
      responses:
        "200": { $ref: "#/components/responses/Session" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/oidc-login:
    post:
      operationId: beginOIDCLogin
      tags: [security]
      x-permission: None
      summary: Begin an OpenID Connect login
      description: >-
        Sets a cookie that is valid for 15 minutes, and returns the identity provider's URL to which
        the browser goes next. Without --oidc-client-id, the response is 409.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [redirect_url]
              properties:
                redirect_url: { type: string, description: "The console's address, which must be in --oidc-redirect-urls" }
      responses:
        "200":
          description: The authorization request
          content:
            application/json:
              schema: { $ref: "#/components/schemas/OIDCLogin" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/oidc-callback:
    post:
      operationId: finishOIDCLogin
      tags: [security]
      x-permission: None
      summary: Exchange the identity provider's code for a session cookie
      description: >-
        The body has the query parameters with which the provider has sent the browser back. The
        request needs the cookie from /v1/oidc-login, and may go to any broker. It succeeds only once.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              required: [state]
              properties:
                state: { type: string }
                code: { type: string }
                iss: { type: string }
                error: { type: string }
                error_description: { type: string }
      responses:
        "200": { $ref: "#/components/responses/Session" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/acls/check:
    get:
      operationId: checkACLs
      tags: [security]
      x-permission: Describe on the cluster
      summary: Show whether a principal may perform an operation, and which ACL decides
      parameters:
        - { name: principal, in: query, required: true, description: "As in User:alice", schema: { type: string } }
        - { name: member_of, in: query, description: "The user's groups, one on each line", schema: { type: string } }
        - { name: host, in: query, description: An IP address; the caller's by default, schema: { type: string } }
        - name: operation
          in: query
          required: true
          description: One of Kafka's operations, such as Read or DescribeConfigs, in any letter case
          schema: { type: string }
        - name: resource_type
          in: query
          required: true
          description: Topic, Group, Cluster or TransactionalId, in any letter case
          schema: { type: string }
        - { name: resource, in: query, description: The name; optional for the cluster, schema: { type: string } }
      responses:
        "200":
          description: The verdict
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Verdict" }
        default: { $ref: "#/components/responses/Problem" }

components:
  securitySchemes:
    password: { type: http, scheme: basic, description: The user and password of SASL }
    token: { type: http, scheme: bearer, bearerFormat: JWT, description: The token of OAUTHBEARER }
    certificate: { type: mutualTLS, description: A certificate that --tls-client-ca has issued }
    session:
      type: apiKey
      in: cookie
      name: chronos_session
      description: "The cookie from POST /v1/session. A write request also needs the header Chronos-Session: 1."

  parameters:
    idempotencyKey:
      name: Idempotency-Key
      in: header
      description: >-
        The message ID of a record without idempotency_key. In a batch, "#" and the record's
        index are appended, so a retry must repeat the whole batch.
      schema: { type: string, minLength: 1, maxLength: 250 }
    cutInPath: { name: id, in: path, required: true, schema: { type: string, pattern: "^[0-9A-Za-z]{1,64}$" } }
    groupInPath:
      name: group
      in: path
      required: true
      description: The group ID, percent-encoded including slashes; the IDs . and .. are %2E and %2E%2E
      schema: { type: string, minLength: 1 }
    topic: { name: topic, in: query, description: Filter by topic, schema: { type: string } }
    partition:
      name: partition
      in: query
      description: Filter by partition; requires topic
      schema: { type: integer, format: int64, minimum: 0 }
    key: { name: key, in: query, description: Filter by record key, schema: { type: string } }
    key_base64:
      name: key_base64
      in: query
      description: Filter by a record key that is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    id: { name: id, in: query, description: Filter by schedule ID, schema: { type: string, minLength: 1 } }
    id_base64:
      name: id_base64
      in: query
      description: Filter by a schedule ID that is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    id_prefix:
      name: id_prefix
      in: query
      description: Filter by schedule ID prefix; cannot be combined with id. Each partition is then sorted by ID
      schema: { type: string, minLength: 1 }
    id_prefix_base64:
      name: id_prefix_base64
      in: query
      description: Filter by a schedule ID prefix that is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    due_from:
      name: due_from
      in: query
      description: Only records due at or after this time
      schema: { $ref: "#/components/schemas/MomentText" }
    due_to:
      name: due_to
      in: query
      description: Only records due before this time
      schema: { $ref: "#/components/schemas/MomentText" }
    recurring:
      name: recurring
      in: query
      description: With true, only recurring records. The value false is refused
      schema: { type: boolean }
    order:
      name: order
      in: query
      description: Sorts the records of all topics and partitions by due time
      schema: { type: string, enum: [due] }
    limit:
      name: limit
      in: query
      description: Maximum number of records in a page
      schema: { type: integer, format: int64, minimum: 1, maximum: 1000, default: 100 }
    cursor:
      name: cursor
      in: query
      description: The next_cursor of the previous page; the other parameters must stay the same
      schema: { type: string }
    explain:
      name: explain
      in: query
      description: With id or id_base64, adds the note. That costs as much as a history, so ask after an empty list
      schema: { type: boolean, default: false }
    nameSearch:
      name: search
      in: query
      description: Only names that contain this text, in any letter case
      schema: { type: string }
    topicInPath: { name: topic, in: path, required: true, schema: { type: string } }
    partitionInPath:
      name: partition
      in: path
      required: true
      schema: { type: integer, format: int64, minimum: 0 }
    offsetInPath: { name: offset, in: path, required: true, schema: { type: integer, format: int64, minimum: 0 } }
    dead_letter:
      name: dead_letter
      in: query
      description: >-
        The partition and offset of the job's dead letter, such as 0.17, from the list of jobs. Without
        it, an unfinished job comes before a dead one, and an older dead letter before a newer one.
      schema: { type: string, pattern: '^[0-9]+\.[0-9]+$' }
    positionInPath:
      name: position
      in: path
      required: true
      schema: { type: string, pattern: '^[0-9]+\.[0-9]+\.[0-9]+$' }

  responses:
    Problem:
      description: The request failed. The fields progress, redriven and receipts report any work that it completed
      content:
        application/problem+json:
          schema: { $ref: "#/components/schemas/Problem" }
          example:
            type: urn:chronosdb:problem:invalid
            title: The request is not valid
            status: 400
            detail: "\"1767225600\" is no plausible time in Unix milliseconds; seconds have ten digits,
              milliseconds thirteen"
    Order:
      description: Whether the record was changed. The change is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Order" }
          examples:
            done: { value: { done: true, due_ms: 1795543200000 } }
            late: { value: { done: false, reason: no longer pending } }
    Many:
      description: The result for this page of matching records. The changes are durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Many" }
          example: { matched: 500, done: 498, unchanged: 0, not_pending: 2, next_cursor: bzow }
    Topic:
      description: Whether the topic's deliveries are paused. The setting is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Topic" }
          example: { topic: orders, paused: true }

    JobChange:
      description: Whether the job was changed. The change is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/JobChange" }
          example: { done: true, state: waiting }
    Settlement:
      description: >-
        One result for receipt, or results for receipts. With receipt, the results lost, invalid, foreign
        and not_renewable are the problems lock-lost, invalid-receipt, foreign-receipt and refused.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Settlement" }
    ShareSettings:
      description: The group's settings. They are durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/ShareSettings" }
          example:
            group: mailers
            paused: false
            limits: { key_ordering: true, rate_limit: 100/s, concurrency_limit: 0, priorities: [] }

    LastBackup:
      description: The backup. The object is empty if there is none
      content:
        application/json:
          schema: { $ref: "#/components/schemas/LastBackup" }

    Drain:
      description: Whether the broker is drained, and what it leads now
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Drain" }
          example: { broker: 2, drained: true, dry_run: false, leads: [{ group: 3, partitions: 40, successor: 1 }] }
    OperationPlan:
      description: >-
        The plan. The operation is durable, and continues without the client; /v1/cluster/operations shows its
        progress. If the same request is already running, the response has that operation's ID
      content:
        application/json:
          schema: { $ref: "#/components/schemas/OperationPlan" }

    Clock:
      description: The state of the server's clock
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Clock" }
          examples:
            trusted:
              value:
                now: "2026-11-24T18:00:00.000Z"
                now_ms: 1795543200000
                offset_ms: 0
                held: false
                max_jump_ms: 60000
            held:
              value:
                now: "2027-11-24T18:00:00.000Z"
                now_ms: 1827079200000
                offset_ms: 31536000000
                held: true
                max_jump_ms: 60000
    Session:
      description: The caller's principal
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Session" }
          example: { principal: "User:billing", super_user: false, authorization: enforce, cluster_operations: [] }

  schemas:
    Session:
      type: object
      required: [principal, super_user, authorization, cluster_operations]
      properties:
        principal: { type: string }
        groups: { type: array, items: { type: string }, description: "The user's groups from the identity provider, without Group:" }
        super_user: { type: boolean }
        cluster_operations:
          type: array
          description: What the caller may do on the cluster. It has all three unless ACLs are enforced
          items: { type: string, x-extensible-enum: [Describe, Alter, Create] }
        authorization: { $ref: "#/components/schemas/Authorization" }
        unfinished_restore:
          type: boolean
          description: Deliveries are held after a restore. Absent otherwise, and without Describe on the cluster
        login: { type: boolean, description: The server checks credentials. Absent otherwise }
        oidc: { type: boolean, description: The server has an OpenID Connect login. Absent otherwise }
    OIDCLogin:
      type: object
      required: [url]
      properties:
        url: { type: string }
    Authorization:
      type: string
      description: The broker's authorization mode
      x-extensible-enum: ["off", audit, enforce]
    TopicPage:
      type: object
      required: [topics, total]
      properties:
        topics: { type: array, items: { $ref: "#/components/schemas/TopicSummary" } }
        total: { type: integer, format: int64, description: The matching topics on all pages }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    TopicSummary:
      type: object
      description: The optional sums are absent unless the leaders of all partitions have responded
      required: [topic, partitions, replication_factor, internal, paused, under_replicated, offline]
      properties:
        topic: { type: string }
        partitions: { type: integer, format: int64 }
        replication_factor: { type: integer, format: int64 }
        internal: { type: boolean }
        paused: { type: boolean, description: Scheduled deliveries are paused in some partition }
        pending: { type: integer, format: int64 }
        records: { type: integer, format: int64, description: "An upper bound: the sum of end minus start, which includes markers and compacted offsets" }
        bytes: { type: integer, format: int64, description: "Disk use on the leaders, including pending records" }
        under_replicated: { type: integer, format: int64, description: Partitions with a leader and a replica out of sync }
        offline: { type: integer, format: int64, description: Partitions without a leader }
        tiers: { $ref: "#/components/schemas/TopicTiers" }
    TopicTiers:
      type: object
      description: Present only for a tiered topic, and for a caller who may describe the cluster
      required: [remote_bytes, upload_lag_bytes, upload_overdue_ms]
      properties:
        remote_bytes: { type: integer, format: int64 }
        upload_lag_bytes: { type: integer, format: int64 }
        upload_overdue_ms: { type: integer, format: int64, description: The maximum of the partitions }
    TopicRequest:
      type: object
      additionalProperties: false
      required: [topic]
      properties:
        topic: { type: string, minLength: 1 }
        partitions: { type: integer, format: int64, description: Defaults to the server's --num-partitions }
        replication_factor: { type: integer, format: int64, description: Defaults to that of the cluster }
        configs: { type: object, additionalProperties: { type: string } }
    DeletedTopic:
      type: object
      required: [topic]
      properties:
        topic: { type: string }
    TopicDetail:
      type: object
      required: [summary, partitions]
      properties:
        summary: { $ref: "#/components/schemas/TopicSummary" }
        partitions: { type: array, items: { $ref: "#/components/schemas/TopicPartition" } }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
        queues:
          type: array
          description: On request, the share groups that use the topic and that the caller may describe
          items: { $ref: "#/components/schemas/TopicQueue" }
        queues_partial: { type: boolean, description: "A broker has not responded, so queues may be missing" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    TopicQueue:
      type: object
      properties:
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        jobs:
          description: The unfinished jobs in this topic, and all dead jobs of the group; absent if unknown
          $ref: "#/components/schemas/JobCounts"
        dead_letters: { type: boolean, description: The topic holds the group's dead jobs }
    TopicPartition:
      type: object
      description: The optional fields are absent unless the leader has responded
      required: [partition, leader, replicas, in_sync]
      properties:
        partition: { type: integer, format: int64 }
        leader: { type: integer, format: int64, description: "The broker, or -1 if there is none" }
        replicas: { type: array, items: { type: integer, format: int64 } }
        in_sync: { type: array, items: { type: integer, format: int64 } }
        start: { type: integer, format: int64, description: The log start offset }
        end: { type: integer, format: int64, description: The high watermark }
        bytes: { type: integer, format: int64 }
        pending: { type: integer, format: int64 }
        tiers: { $ref: "#/components/schemas/PartitionTiers" }
    PartitionTiers:
      type: object
      description: Present only for a tiered topic, and for a caller who may describe the cluster
      required: [local_start, local_bytes, remote_end, remote_bytes, upload_lag_bytes, upload_overdue_ms]
      properties:
        local_start: { type: integer, format: int64, description: The first offset on the leader's disk }
        local_bytes: { type: integer, format: int64, description: "Disk use on the leader, including pending records" }
        remote_end: { type: integer, format: int64, description: The offset from which uploads continue }
        remote_bytes: { type: integer, format: int64, description: "The records in remote storage, of which some are also local" }
        upload_lag_bytes: { type: integer, format: int64, description: The records that are not uploaded yet }
        upload_overdue_ms: { type: integer, format: int64, description: How long an upload has been due without progress }
        upload_problem: { type: string, description: Why uploads make no progress }
        cleanup_problem: { type: string, description: Why old objects are not deleted }
        damage: { type: string, description: Which remote records cannot be read }
    TopicConfigs:
      type: object
      required: [configs]
      properties:
        configs: { type: array, items: { $ref: "#/components/schemas/TopicConfig" } }
        losses: { type: array, items: { type: string }, description: "In a dry run, what the change deletes besides the records in deletes" }
        deletes:
          type: object
          description: In the dry run of a shorter retention, what the topic may then delete at once
          properties:
            records_max: { type: integer, format: int64, description: An upper bound; absent if unknown }
            before_ms: { type: integer, format: int64, description: The records are older than this; absent for a lower limit of bytes }
    TopicConfig:
      type: object
      required: [name, value, is_default, read_only]
      properties:
        name: { type: string }
        value: { type: [string, "null"] }
        is_default: { type: boolean, description: The topic does not override the server's value }
        read_only: { type: boolean }
        description: { type: string }
    ConfigChange:
      type: object
      additionalProperties: false
      required: [set]
      properties:
        set:
          type: object
          description: The new values by name; null restores the default
          minProperties: 1
          additionalProperties: { type: [string, "null"] }
        dry_run: { type: boolean, description: "Only validate the change, and return the current configs" }
    RecordPage:
      type: object
      required: [records, next_cursor, at_end]
      properties:
        records: { type: array, items: { $ref: "#/components/schemas/LogRecord" } }
        next_cursor: { type: string, description: "Continues after this page, even at the end" }
        at_end: { type: boolean, description: The available partitions have no records beyond the cursor }
        limited:
          type: boolean
          description: >-
            A broker has stopped reading at its limit of time or bytes. The cursor skips nothing, but a
            later page may have older records. With last, some of the newest records may be missing.
        unavailable_partitions: { type: integer, format: int64, description: Partitions that could not be read; the cursor keeps their positions }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    LogRecord:
      type: object
      required: [partition, offset, timestamp_ms, bytes]
      properties:
        partition: { type: integer, format: int64 }
        offset: { type: integer, format: int64 }
        timestamp_ms: { type: integer, format: int64 }
        bytes: { type: integer, format: int64, description: Size of the whole key and value }
        key: { type: string, description: Absent if the key is null }
        key_base64: { type: string, description: Replaces key if it is not valid UTF-8 }
        value: { type: string, description: Absent if the value is null }
        value_base64: { type: string, description: Replaces value if it is not valid UTF-8 }
        headers:
          type: array
          description: Absent in a page
          items:
            type: object
            required: [name]
            properties:
              name: { type: string }
              value: { type: string }
              value_base64: { type: string }
        truncated: { type: boolean, description: "The key, the value or the list of headers is cut" }
    GroupPage:
      type: object
      required: [groups]
      properties:
        groups: { type: array, items: { $ref: "#/components/schemas/GroupSummary" } }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    GroupSummary:
      type: object
      required: [state, type, members, topics]
      properties:
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        state: { type: string, description: "As in Kafka, such as Stable or Empty" }
        type:
          type: string
          description: The group's protocol
          x-extensible-enum: [classic, consumer, unknown]
        members: { type: integer, format: int64 }
        topics: { type: array, items: { type: string } }
        lag: { type: integer, format: int64, description: Absent unless the lag of every partition is known }
    ConsumerGroup:
      type: object
      required: [state, type, lag, members, partitions]
      properties:
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        state: { type: string, description: "As in Kafka, such as Stable or Empty" }
        type:
          type: string
          description: The group's protocol
          x-extensible-enum: [classic, consumer, unknown]
        lag: { type: integer, format: int64, description: "The sum of the known lags in all partitions of the group's topics, on all pages" }
        unknown_lag_partitions: { type: integer, format: int64, description: The partitions that lag leaves out }
        members: { type: array, items: { $ref: "#/components/schemas/GroupMember" } }
        partitions: { type: array, items: { $ref: "#/components/schemas/GroupPartition" } }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    GroupMember:
      type: object
      required: [member_id, client_id, client_host, partitions]
      properties:
        member_id: { type: string }
        client_id: { type: string }
        client_host: { type: string }
        partitions: { type: integer, format: int64, description: The number of assigned partitions }
    GroupPartition:
      type: object
      required: [topic, partition]
      properties:
        topic: { type: string }
        partition: { type: integer, format: int64 }
        committed: { type: integer, format: int64, description: Absent before the first commit }
        end: { type: integer, format: int64, description: The high watermark; absent unless the leader has responded }
        lag: { type: integer, format: int64, description: The offsets up to end that are neither committed nor deleted }
        client_id: { type: string, description: Of the member that has the partition }
    UserPage:
      type: object
      required: [users]
      properties:
        users: { type: array, items: { $ref: "#/components/schemas/User" } }
        next_cursor: { type: string, description: Absent on the last page }
    User:
      type: object
      required: [user, mechanisms, super_user]
      properties:
        user: { type: string }
        mechanisms: { type: array, items: { type: string } }
        super_user: { type: boolean }
    UserPassword:
      type: object
      additionalProperties: false
      required: [user, password]
      properties:
        user: { type: string, minLength: 1 }
        password: { type: string, minLength: 1, description: One line without control characters }
    OwnPassword:
      type: object
      required: [password]
      additionalProperties: false
      properties:
        password: { type: string, description: The new password }
    SavedUser:
      type: object
      required: [user, created]
      properties:
        user: { type: string }
        created: { type: boolean, description: The user did not exist before }
    DeletedUser:
      type: object
      required: [user, deleted_acls]
      properties:
        user: { type: string }
        deleted_acls: { type: integer, format: int64 }
    ACLPage:
      type: object
      required: [acls]
      properties:
        acls: { type: array, items: { $ref: "#/components/schemas/ACL" } }
        next_cursor: { type: string, description: Absent on the last page }
    ACL:
      type: object
      required: &aclRequired [principal, host, permission, operation, resource_type, resource, pattern]
      properties: &aclProperties
        principal: { type: string, description: "As in User:alice; User:* is everyone" }
        host: { type: string, description: "An IP address, a CIDR range, or * for all" }
        permission:
          type: string
          x-extensible-enum: [Allow, Deny]
        operation: { type: string, description: "One of Kafka's operations, such as Read, DescribeConfigs or All" }
        resource_type:
          type: string
          x-extensible-enum: [Topic, Group, Cluster, TransactionalId, DelegationToken, User]
        resource: { type: string, description: "A name, a prefix, or * for all; kafka-cluster or empty for the cluster" }
        resource_base64: { type: string, description: Overrides resource if the name is not valid UTF-8 }
        pattern:
          type: string
          x-extensible-enum: [Literal, Prefixed]
    ACLs:
      type: object
      additionalProperties: false
      required: [acls]
      properties:
        acls:
          type: array
          minItems: 1
          maxItems: 250
          items: { type: object, additionalProperties: false, required: *aclRequired, properties: *aclProperties }
    CreatedACLs:
      type: object
      required: [created]
      properties:
        created: { type: integer, format: int64, description: The ACLs that did not exist before }
        warnings: { type: array, items: { type: string }, description: About principals that can match no client }
    DeletedACLs:
      type: object
      required: [deleted]
      properties:
        deleted: { type: integer, format: int64, description: The ACLs that existed }
    Verdict:
      type: object
      required: [allowed, reason]
      properties:
        allowed: { type: boolean }
        reason: { type: string, description: "The deciding ACL, or why no ACL decides" }
    Moment:
      description: >-
        Unix milliseconds, or a date and time with a UTC offset, in RFC 3339 or the default format
        of a common programming language
      oneOf:
        - { type: integer, format: int64, minimum: 10000000000, maximum: 253402300799999 }
        - { type: string, minLength: 1 }
    MomentText:
      type: string
      minLength: 1
      description: A Moment in a query
    Page:
      type: object
      required: [schedules]
      properties:
        schedules: { type: array, items: { $ref: "#/components/schemas/Schedule" } }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable:
          type: array
          items: { type: integer, format: int64 }
          description: The brokers whose partitions are missing, because they are down or slow
        offline: { $ref: "#/components/schemas/OfflinePartitions" }
        lagging: { $ref: "#/components/schemas/Lagging" }
        note: { $ref: "#/components/schemas/Note" }
    Note:
      type: string
      description: >-
        For people: why a dead job cannot be sent, or the state of the schedule ID and what can be done in that state.
        A request by ID has it if it has matched nothing, and if the ID is known. The history has the state as fate
    Schedule:
      type: object
      required: [topic, partition, position, state, due_ms, appended_ms, created_ms, bytes]
      properties:
        topic: { type: string }
        partition: { type: integer, format: int64 }
        position:
          type: string
          description: Identifies this delivery within its partition; never reused
        state:
          type: string
          x-extensible-enum: [pending, delivering]
          description: A record that is being delivered can no longer be cancelled or moved
        due: { type: string, description: "RFC 3339 in UTC; absent beyond the year 9999" }
        due_ms: { type: integer, format: int64, description: "For a paused record, the time of the run that it skips next" }
        appended_ms: { type: integer, format: int64, description: When the server accepted the record }
        created_ms: { type: integer, format: int64, description: The producer's timestamp }
        expire_ms: { type: integer, format: int64, description: The record is dropped if not delivered by this time }
        id: { type: string }
        id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
        key: { type: string, description: Absent if the key is null }
        key_base64: { type: string, description: Replaces key if it is not valid UTF-8 }
        recurrence:
          type: object
          properties:
            cron:
              type: string
              description: >-
                A cron expression, or an interval of calendar days in the time zone tz, such as
                "@every P1D from 2030-10-20T09:00:00"
            tz: { type: string }
            every_ms: { type: integer, format: int64 }
            count: { type: integer, format: int64, description: Maximum number of deliveries }
            until_ms: { type: integer, format: int64, description: "No run is due after this time, except by its jitter" }
            overlap:
              type: string
              x-extensible-enum: [wait, skip]
              description: What a share group does with a run while an earlier run is unfinished. Absent for allow.
            jitter_ms: { type: integer, format: int64, description: Length of the jitter window }
            jitter_offset_ms: { type: integer, format: int64, description: The delay within that window that due_ms and every later run include }
            max_lateness_ms: { type: integer, format: int64, description: A run that is later than this is skipped }
        paused: { type: boolean, description: "The recurring record skips its runs, including the one at due_ms" }
        last_run:
          type: object
          description: On request, what became of the latest run of a recurring record
          required: [outcome, summary]
          properties:
            outcome:
              type: string
              x-extensible-enum: [dead, expired, dropped, cancelled, retrying, blocked, ready, running, completed, delivered, skipped, none, unknown]
              description: The first of these values that applies in any queue that the caller may describe
            summary: { type: string, description: A sentence for people }
            at_ms: { type: integer, format: int64, description: When the run was delivered or skipped }
        next_runs_ms:
          type: array
          maxItems: 5
          items: { type: integer, format: int64 }
          description: The next due times of a recurring record, beginning with due_ms. Absent while it is paused
        bytes: { type: integer, format: int64, description: Size of key and value }
        value: { type: string, description: "Absent in lists, and if the value is null" }
        value_base64: { type: string, description: Replaces value if it is not valid UTF-8 }
        headers:
          type: array
          description: The headers as produced; absent in lists
          items:
            type: object
            required: [name]
            properties:
              name: { type: string }
              value: { type: string }
              value_base64: { type: string }
    RecordsRequest:
      oneOf:
        - { $ref: "#/components/schemas/NewRecord" }
        - { $ref: "#/components/schemas/NewRecords" }
    NewRecords:
      type: object
      additionalProperties: false
      required: [records]
      properties:
        records: { type: array, minItems: 1, maxItems: 1000, items: { $ref: "#/components/schemas/NewRecord" } }
    NewRecord:
      type: object
      additionalProperties: false
      description: A record needs value, value_base64 or tombstone, unless it has schedule.cancel
      properties:
        value:
          description: A string is stored as UTF-8 text. Any other value except null is stored as JSON without white space
        value_base64: { type: string, contentEncoding: base64 }
        tombstone: { type: boolean, description: The record's value is null }
        key: { type: string, description: "Selects the partition as in Kafka's Java producer. Without it, the schedule ID or else the idempotency key does" }
        key_base64: { type: string, contentEncoding: base64 }
        partition: { type: integer, format: int64, minimum: 0 }
        headers:
          oneOf:
            - title: HeaderMap
              type: object
              maxProperties: 100
              properties: # Without one, a generated Java client cannot send either form.
                traceparent: { type: [string, "null"] }
              additionalProperties: { type: [string, "null"] }
            - type: array
              maxItems: 100
              items:
                title: NewHeader
                type: object
                additionalProperties: false
                required: [name]
                properties:
                  name: { type: string }
                  value: { type: string }
                  value_base64: { type: string, contentEncoding: base64 }
        idempotency_key:
          type: string
          minLength: 1
          maxLength: 255
          description: The record's message ID. The topic must have deduplication on
        schedule: { $ref: "#/components/schemas/ScheduleOptions" }
    ScheduleOptions:
      type: object
      additionalProperties: false
      minProperties: 1
      description: Each field sets a chronos-schedule- header, and follows that header's rules
      properties:
        in: { $ref: "#/components/schemas/Duration" }
        due: { $ref: "#/components/schemas/Moment" }
        jitter: { type: string, description: "A duration, over which the due time is spread at random" }
        expire: { $ref: "#/components/schemas/Moment" }
        id: { type: string, description: The record replaces the pending record with this schedule ID }
        parent: { type: string, description: "The parent field of the received job that adds this successor under its own ID. If that job was cancelled, the record is dropped" }
        cancel: { type: string, description: Cancels the pending record with this schedule ID }
        cron: { type: string }
        every: { type: string, description: A duration of 100ms or more }
        tz: { type: string, description: "An IANA time zone, also for times without an offset" }
        count: { type: [integer, string], minimum: 1 }
        until: { $ref: "#/components/schemas/Moment" }
        overlap: { type: string, description: "allow, wait or skip" }
        start: { $ref: "#/components/schemas/Moment" }
        max_lateness: { type: string, description: "A duration of 1s or more, beyond which a run is skipped" }
    Preview:
      type: object
      required: [runs_ms]
      properties:
        runs_ms: { type: array, maxItems: 5, items: { type: integer, format: int64 }, description: Empty for a cancellation }
    Produced:
      type: object
      required: [receipts]
      properties:
        receipts: { $ref: "#/components/schemas/Receipts" }
        warnings:
          type: array
          description: The parts of the request that may not have had the intended effect
          items: { type: string }
    Receipts:
      type: array
      description: One receipt for each record, in the order of the request
      items:
        title: Receipt
        type: object
        required: [partition, duplicate]
        properties:
          partition: { type: integer, format: int64, description: The partition to which the record was sent }
          offset: { type: integer, format: int64, description: Present if the record was appended at once }
          due: { type: string, description: "RFC 3339 in UTC; absent beyond the year 9999" }
          due_ms: { type: integer, format: int64, description: The first due time of a scheduled record }
          duplicate: { type: boolean, description: "The topic already has the idempotency key, and has dropped this record" }
          cancelled: { type: boolean, description: "The record is dropped, because its parent was cancelled" }
          unchanged: { type: boolean, description: "The record is a declaration without an effect: the same recurring record is pending, or it has ended" }
          error: { type: string, description: "Only in a problem: why the record has failed" }
    Counts:
      type: object
      required: [pending, partitions]
      properties:
        pending: { type: integer, format: int64, description: Pending records in all partitions }
        partitions:
          type: array
          items:
            type: object
            required: [topic, partition, pending, paused]
            properties:
              topic: { type: string }
              partition: { type: integer, format: int64 }
              pending: { type: integer, format: int64 }
              next_due: { type: string, description: RFC 3339 in UTC }
              next_due_ms:
                type: integer
                format: int64
                description: The earliest due time among the records that are neither paused nor being delivered
              paused: { type: boolean }
        more: { type: boolean, description: The list of partitions is truncated }
        offline: { $ref: "#/components/schemas/OfflinePartitions" }
        lagging: { $ref: "#/components/schemas/Lagging" }
    Timeline:
      type: object
      required: [now_ms, from_ms, step_ms, pending, before, after, estimated, series]
      properties:
        now_ms: { type: integer, format: int64, description: The server's time }
        from_ms: { type: integer, format: int64 }
        step_ms: { type: integer, format: int64 }
        pending: { type: integer, format: int64, description: "Exact total, equal to before, after and the totals of the series" }
        before: { type: integer, format: int64, description: Records that are due before from_ms }
        after: { type: integer, format: int64, description: "Records that are due after the last bucket, or paused" }
        paused: { type: integer, format: int64, description: "The paused records, which are part of after" }
        estimated: { type: boolean, description: Some of the numbers other than pending are estimates }
        first_due_ms: { type: integer, format: int64, description: "The earliest due time of a record that is not paused, also outside of the range" }
        last_due_ms: { type: integer, format: int64, description: "The latest due time, also outside of the range" }
        series:
          type: array
          description: >-
            The 6 topics with the most records in the range, largest first. If other topics have records in the range,
            one series without a topic follows for them
          items:
            type: object
            required: [total, counts]
            properties:
              topic: { type: string }
              total: { type: integer, format: int64 }
              counts: { type: array, items: { type: integer, format: int64 }, description: One number for each bucket }
        unreachable:
          type: array
          items: { type: integer, format: int64 }
          description: The brokers whose partitions are missing, because they are down or slow
        offline: { $ref: "#/components/schemas/OfflinePartitions" }
        lagging: { $ref: "#/components/schemas/Lagging" }
    Matches:
      type: object
      required: [matched]
      properties:
        matched: { type: integer, format: int64, description: The matching records of this page }
        next_cursor: { type: string, description: Absent on the last page }
        unreachable:
          type: array
          items: { type: integer, format: int64 }
          description: The brokers whose partitions are missing, because they are down or slow
        offline: { $ref: "#/components/schemas/OfflinePartitions" }
        lagging: { $ref: "#/components/schemas/Lagging" }
    Histogram:
      type: object
      required: [now_ms, pending, estimated, buckets]
      properties:
        now_ms: { type: integer, format: int64, description: The server's time }
        pending: { type: integer, format: int64, description: "Exact total, equal to the sum of the buckets" }
        estimated: { type: integer, format: int64, description: Records whose bucket is an estimate }
        buckets:
          type: array
          items:
            type: object
            required: [within_ms, pending, estimated]
            properties:
              within_ms:
                type: [integer, "null"]
                format: int64
                description: Upper bound on the time until due; null in the last bucket. Buckets are not cumulative
              pending: { type: integer, format: int64 }
              estimated: { type: integer, format: int64, description: The part of pending that is estimated }
        offline: { $ref: "#/components/schemas/OfflinePartitions" }
        lagging: { $ref: "#/components/schemas/Lagging" }
    Due:
      type: object
      additionalProperties: false
      minProperties: 1
      maxProperties: 1
      properties:
        due: { $ref: "#/components/schemas/Moment" }
        in: { $ref: "#/components/schemas/Duration" }
    Duration:
      type: string
      description: "1500ms, 90s, 1h30m or PT15M from the server's time"
    Filter:
      type: object
      additionalProperties: false
      required: [topic]
      properties:
        topic: { type: string, minLength: 1 }
        partition: { type: integer, format: int64, minimum: 0 }
        key: { type: string }
        key_base64: { type: string }
        id: { type: string, minLength: 1 }
        id_base64: { type: string }
        id_prefix: { type: string, minLength: 1 }
        id_prefix_base64: { type: string }
        due_from: { $ref: "#/components/schemas/Moment" }
        due_to: { $ref: "#/components/schemas/Moment" }
        recurring: { type: boolean, description: "With true, only recurring records. The value false is refused" }
        limit: { type: integer, format: int64, minimum: 1, maximum: 1000, description: The default is 100 }
        cursor: { type: string }
        dry_run: { type: boolean, description: "Only count the records, without regard to limit" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    MoveMany:
      type: object
      additionalProperties: false
      required: [topic]
      description: Give either due or in
      properties:
        topic: { type: string, minLength: 1 }
        partition: { type: integer, format: int64, minimum: 0 }
        key: { type: string }
        key_base64: { type: string }
        id: { type: string, minLength: 1 }
        id_base64: { type: string }
        id_prefix: { type: string, minLength: 1 }
        id_prefix_base64: { type: string }
        due_from: { $ref: "#/components/schemas/Moment" }
        due_to: { $ref: "#/components/schemas/Moment" }
        recurring: { type: boolean, description: "With true, only recurring records. The value false is refused" }
        limit: { type: integer, format: int64, minimum: 1, maximum: 1000, description: The default is 100 }
        cursor: { type: string }
        due: { $ref: "#/components/schemas/Moment" }
        in: { $ref: "#/components/schemas/Duration" }
        dry_run: { type: boolean, description: "Only count the records, without regard to limit" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    PreviewToken:
      type: string
      minLength: 1
      description: >-
        The last response of a dry run has this token. Pass it with each step of the same request, which
        then reaches only what the dry run has counted, or changes nothing and fails with stale-preview.
        It is absent if it would exceed 28 KiB, which takes thousands of partitions, or of series in a move
    Order:
      type: object
      required: [done]
      properties:
        done: { type: boolean }
        reason: { type: string, description: "Why done is false, such as: delivered already" }
        note: { $ref: "#/components/schemas/Note" }
        due_ms: { type: integer, format: int64, description: The new due time after a successful move or resume }
        duplicate: { type: boolean, description: The topic already has the idempotency key of an extra run }
        warnings: { type: array, items: { type: string }, description: Says that a delivery now uses up the run of a recurring record }
    RecordId:
      type: object
      additionalProperties: false
      required: [topic]
      description: One of id and id_base64 is required
      properties:
        topic: { type: string }
        id: { type: string, description: The schedule ID of a recurring record }
        id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
    Trigger:
      type: object
      additionalProperties: false
      required: [topic]
      description: One of id and id_base64 is required
      properties:
        topic: { type: string }
        id: { type: string, description: The schedule ID of a recurring record }
        id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
        idempotency_key:
          type: string
          minLength: 1
          maxLength: 255
          description: The run's message ID, which makes a retry safe. The topic must have deduplication on
    Many:
      type: object
      required: [matched, done, unchanged, not_pending]
      properties:
        matched: { type: integer, format: int64, description: Matching records in this page }
        done: { type: integer, format: int64, description: Records that were changed }
        unchanged: { type: integer, format: int64, description: Records that already had the target due time }
        not_pending: { type: integer, format: int64, description: Records that were no longer pending when processed }
        refused: { type: integer, format: int64, description: "Records that keep their time, because they would expire, are paused, or have had the previewed run" }
        reason: { type: string, description: Why one of the refused records keeps its time }
        due_ms: { type: integer, format: int64, description: The target due time of a move }
        warnings: { type: array, items: { type: string }, description: Says that a delivery now uses up the run of a recurring record }
        next_cursor: { type: string, description: Continues with the same filter; absent on the last page }
        preview: { $ref: "#/components/schemas/PreviewToken" }
        jobs:
          description: The jobs that a cancellation by schedule ID has reached; absent if there are none, or with jobs_uncounted
          $ref: "#/components/schemas/CancelledJobs"
        jobs_uncounted: { type: string, description: Why the number of jobs with the prefix is unknown. All are cancelled nevertheless }
        note: { $ref: "#/components/schemas/Note" }
    Ended:
      type: object
      properties:
        ended:
          type: object
          description: The last declaration. Absent if the record is pending, cancelled or unknown
          required: [partition, kept_until_ms]
          properties:
            partition: { type: integer, format: int64 }
            cron: { type: string }
            tz: { type: string }
            every_ms: { type: integer, format: int64 }
            start_ms: { type: integer, format: int64 }
            first_ms: { type: integer, format: int64, description: The declared time of the first run }
            until_ms: { type: integer, format: int64 }
            count: { type: integer, format: int64 }
            runs: { type: integer, format: int64, description: The runs that count toward the count }
            kept_until_ms: { type: integer, format: int64, description: When the record is forgotten unless it is declared again }
    CancelledJobs:
      type: object
      required: [dropped, running]
      properties:
        dropped: { type: integer, format: int64, description: "Jobs that were dead, or were waiting for a retry, a key or a worker" }
        dead: { type: integer, format: int64, description: Those of the dropped jobs that were dead }
        running: { type: integer, format: int64, description: Jobs that a worker holds. They are dropped unless this attempt succeeds }
        queues:
          type: array
          description: The jobs by the state in which they were found, for each group that has any and that the caller may describe
          items:
            type: object
            required: [ready, running, retrying, blocked]
            properties:
              group: { type: string }
              group_base64: { type: string, description: The ID of the group if it is not text }
              ready: { type: integer, format: int64, description: Includes the jobs in the backlog and those of a paused group }
              running: { type: integer, format: int64 }
              retrying: { type: integer, format: int64 }
              blocked: { type: integer, format: int64 }
              dead: { type: integer, format: int64 }
    Topic:
      type: object
      required: [topic, paused]
      properties:
        topic: { type: string }
        paused: { type: boolean }
    Clock:
      type: object
      required: [now, now_ms, offset_ms, held, max_jump_ms]
      properties:
        now: { type: string, description: RFC 3339 in UTC }
        now_ms: { type: integer, format: int64, description: The server's wall-clock time }
        offset_ms:
          type: integer
          format: int64
          description: >-
            How far the clock is ahead of the value expected from elapsed time; negative if it was
            set back
        held:
          type: boolean
          description: >-
            The clock has jumped ahead by more than max_jump_ms, or was far from the newest recorded
            time at startup. Deliveries and time-based retention are paused until the clock is
            corrected or accepted
        at_start: { type: boolean, description: The jump was detected at startup; absent otherwise }
        max_jump_ms: { type: integer, format: int64, description: The value of --max-clock-jump; 0 disables the check }
        accepted_ms: { type: integer, format: int64, description: The jump that this request accepted; negative if the clock was behind }
        dev: { type: boolean, description: The server runs with --dev; absent otherwise }
        advanced_ms: { type: integer, format: int64, description: "The sum of all advances, which now includes; absent if it is 0" }
    Restore:
      type: object
      required: [held]
      properties:
        held: { type: boolean, description: "Deliveries and retention are held. If false, the other fields are absent" }
        backup: { type: string, description: The ID of the backup that was restored }
        taken_at_ms: { type: integer, format: int64, description: The time of the backup }
        as_of_ms: { type: integer, format: int64, description: Pass it as as_of to skip exactly the counted records }
        overdue:
          description: The overdue records of all topics, including those that the caller may not describe
          $ref: "#/components/schemas/RestoredRecords"
        topics:
          type: array
          description: The topics that have overdue records, and that the caller may describe
          items:
            type: object
            required: [topic, one_off, recurring]
            properties:
              topic: { type: string }
              one_off: { type: integer, format: int64 }
              recurring: { type: integer, format: int64 }
        expired:
          type: object
          description: >-
            What retention deletes once the restore is finished; absent if a broker could not count it.
            The numbers count offsets, and ignore that retention may wait for share groups
          required: [records, topics]
          properties:
            records: { type: integer, format: int64, description: "The sum of all topics, including those that the caller may not describe" }
            topics:
              type: array
              items:
                type: object
                required: [topic, records, of, retention_ms, retention_bytes]
                properties:
                  topic: { type: string }
                  records: { type: integer, format: int64 }
                  of: { type: integer, format: int64, description: All records of the topic }
                  retention_ms: { type: integer, format: int64 }
                  retention_bytes: { type: integer, format: int64 }
    RestoredRecords:
      type: object
      required: [one_off, recurring]
      properties:
        one_off: { type: integer, format: int64 }
        recurring: { type: integer, format: int64 }
    FinishRestore:
      type: object
      additionalProperties: false
      required: [overdue]
      properties:
        overdue:
          type: string
          enum: [deliver, skip]
          description: >-
            With deliver, overdue records are delivered in order, and a recurring record catches up
            with one run. With skip, overdue one-off records are cancelled, and a recurring record
            goes on with its first run after as_of
        as_of:
          description: Only for a skip. Records that are due later are delivered. The default is now
          $ref: "#/components/schemas/Moment"
        topic:
          type: string
          description: Selects the restore of one topic, instead of that of the whole server. Needs Describe on the topic
    TopicRestore:
      type: object
      required: [topic, topic_id, state, backup, taken_at_ms]
      properties:
        topic: { type: string }
        topic_id: { type: string }
        state:
          type: string
          description: An incoming topic is invisible to clients. A held one waits for POST /v1/restore/finish
          x-extensible-enum: [incoming, held]
        backup: { type: string }
        taken_at_ms: { type: integer, format: int64 }
        resumed: { type: boolean, description: An earlier request has begun the same restore }
        configs: { type: object, additionalProperties: { type: string }, description: The topic's own configs }
    RestoreFinished:
      type: object
      required: [was_held, skipped]
      properties:
        was_held: { type: boolean, description: "False if no restore was unfinished, so nothing has changed" }
        backup: { type: string }
        skipped:
          description: The records that this request has skipped. A change of leaders can make the numbers too low
          $ref: "#/components/schemas/RestoredRecords"
    Advance:
      type: object
      additionalProperties: false
      required: [by]
      properties:
        by: { type: string, minLength: 1, description: "A duration, such as 90s, 14d or PT15M. 0s only waits for the due records" }
    AdvertisedAddr:
      type: object
      required: [addr]
      properties:
        addr: { type: string }
    AdvertisedAddrChange:
      type: object
      additionalProperties: false
      required: [addr]
      properties:
        addr: { type: string, minLength: 1, description: "The host:port at which Kafka clients reach the server" }
    Cluster:
      type: object
      required: [cluster]
      properties:
        cluster: { type: boolean, description: "False on a single node, where the other fields are absent" }
        cluster_id: { type: string }
        asked: { type: integer, format: int64, description: The ID of the responding broker }
        controller: { type: integer, format: int64, description: The leader of the metadata group; -1 if there is none }
        feature_level: { type: integer, format: int64, description: "The feature level in effect, which determines the formats written" }
        rack_risk: { type: string, description: "What has no quorum without one rack, in words; absent if nothing" }
        last_loss:
          type: object
          description: The newest recovery or replacement of a disk that may have lost acknowledged writes; absent if there was none
          required: [at_ms, partitions]
          properties:
            at_ms: { type: integer, format: int64, description: Milliseconds since 1970 }
            partitions: { type: integer, format: int64, description: The partitions that may have lost records }
        partitions:
          type: object
          description: Partition counts by health state. The categories overlap
          required: [all, under_replicated, under_minimum, at_risk, offline, unwritable]
          properties:
            all: { type: integer, format: int64 }
            under_replicated: { type: integer, format: int64, description: Partitions with a leader and a replica outside the ISR }
            under_minimum: { type: integer, format: int64, description: Partitions that reject acks=all because of min.insync.replicas }
            at_risk: { type: integer, format: int64, description: Partitions that one more broker failure would stop }
            offline: { type: integer, format: int64, description: Partitions without a leader that has committed an entry }
            unwritable: { type: integer, format: int64, description: Partitions that cannot accept writes; see each group's problem }
        brokers: { type: array, items: { $ref: "#/components/schemas/Broker" } }
        groups: { type: array, items: { $ref: "#/components/schemas/ReplicaGroup" } }
    Upgrade:
      type: object
      additionalProperties: false
      properties:
        lost: { $ref: "#/components/schemas/LostBrokers" }
        dry_run: { type: boolean, description: Check that the upgrade is possible and change nothing }
    LostBrokers:
      type: array
      description: Brokers whose disks are permanently lost. They are removed from the cluster
      items: { type: integer, format: int64, minimum: 0 }
    Upgraded:
      type: object
      required: [from_feature_level, feature_level]
      properties:
        from_feature_level: { type: integer, format: int64 }
        feature_level: { type: integer, format: int64 }
    Recovery:
      type: object
      additionalProperties: false
      properties:
        lost: { $ref: "#/components/schemas/LostBrokers" }
        plan_id: { type: string, description: Confirms the plan with this ID }
        accept_loss: { type: boolean, description: Required if the plan says may_lose }
        accept_empty: { type: boolean, description: Required if the plan says empties_partitions }
    RecoveryPlan:
      type: object
      required:
        [plan_id, done, lost, survivors, from_feature_level, feature_level, may_lose, empties_partitions, groups]
      properties:
        plan_id: { type: string, description: Changes when the losses that the plan states change }
        done: { type: boolean, description: The plan has been carried out }
        lost: { $ref: "#/components/schemas/LostBrokers" }
        survivors: { type: array, items: { type: integer, format: int64 } }
        from_feature_level: { type: integer, format: int64 }
        feature_level: { type: integer, format: int64, description: The feature level after the recovery }
        may_lose: { type: boolean, description: Acknowledged records or metadata changes may be lost }
        empties_partitions: { type: boolean, description: Some partitions have no surviving replica }
        corrects_offsets: { type: boolean, description: Committed offsets beyond the surviving ends move back to them. False if a survivor's version cannot do that }
        groups:
          type: array
          description: The replica groups that cannot recover automatically
          items: { $ref: "#/components/schemas/GroupRecovery" }
    GroupRecovery:
      type: object
      required: [group, source, rebuilt, may_lose, partitions]
      properties:
        group: { type: integer, format: int64, description: 0 is the metadata group }
        source: { type: integer, format: int64, description: The broker whose replica the group restarts from; -1 if it restarts empty }
        rebuilt: { type: array, description: Survivors that drop their replicas, items: { type: integer, format: int64 } }
        may_lose: { type: boolean }
        partitions:
          type: array
          items:
            type: object
            required: [topic, partition, end_offset, staging_end_offset, offline]
            properties:
              topic: { type: string }
              partition: { type: integer, format: int64 }
              end_offset: { type: integer, format: int64, description: The log end offset on the source broker }
              staging_end_offset: { type: integer, format: int64, description: The end offset of the source's log of scheduled records }
              offline: { type: boolean, description: The replica at the source is corrupt }
              discarded_on:
                type: array
                description: Survivors that have records which the source lacks
                items: { type: integer, format: int64 }
    NodeIDs: { type: array, items: { type: integer, format: int64, minimum: 0 } }
    PlanOnly: { type: boolean, description: Return the plan and change nothing }
    Stale:
      type: boolean
      description: The responding broker knows of no controller, so the response may be outdated. Ask another broker
    PartitionNames:
      type: array
      description: At most 20 partitions
      items:
        type: object
        required: [topic, partition]
        properties:
          topic: { type: string }
          partition: { type: integer, format: int64 }
    DrainRequest:
      type: object
      additionalProperties: false
      required: [broker]
      properties:
        broker: { type: integer, format: int64, minimum: 0 }
        undo: { type: boolean, description: Let the broker lead again }
        dry_run: { $ref: "#/components/schemas/PlanOnly" }
    Drain:
      type: object
      required: [broker, drained, dry_run, leads]
      properties:
        broker: { type: integer, format: int64 }
        drained: { type: boolean, description: A dry run does not change this state }
        dry_run: { type: boolean }
        stale: { $ref: "#/components/schemas/Stale" }
        leads:
          type: array
          items:
            type: object
            required: [group, partitions, successor]
            properties:
              group: { type: integer, format: int64, description: 0 is the metadata group }
              partitions: { type: integer, format: int64 }
              successor: { type: integer, format: int64, description: A broker that can take over; -1 if there is none }
              names: { $ref: "#/components/schemas/PartitionNames", description: Only for a group without a successor }
        needed_by:
          type: object
          description: >-
            What would refuse writes without the broker, because too few other replicas are in sync on brokers that are not drained.
            The broker may stop once this is absent, stale is absent, and it leads no partition
          required: [metadata, partitions, names]
          properties:
            metadata: { type: boolean }
            partitions: { type: integer, format: int64 }
            names: { $ref: "#/components/schemas/PartitionNames" }
    RemoveRequest:
      type: object
      additionalProperties: false
      required: [brokers]
      properties:
        brokers: { $ref: "#/components/schemas/NodeIDs" }
        dry_run: { $ref: "#/components/schemas/PlanOnly" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    BalanceRequest:
      type: object
      additionalProperties: false
      properties:
        dry_run: { $ref: "#/components/schemas/PlanOnly" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    PartitionMoveRequest:
      type: object
      additionalProperties: false
      required: [topic, partitions, to]
      properties:
        topic: { type: string }
        partitions: { type: array, items: { type: integer, format: int64, minimum: 0 } }
        to: { $ref: "#/components/schemas/NodeIDs", description: "The new replicas, the preferred leader first" }
        dry_run: { $ref: "#/components/schemas/PlanOnly" }
    ReplicasRequest:
      type: object
      additionalProperties: false
      required: [topic, replication_factor]
      properties:
        topic: { type: string }
        replication_factor: { type: integer, format: int64, minimum: 1 }
        dry_run: { $ref: "#/components/schemas/PlanOnly" }
    LastBackup:
      type: object
      properties:
        backup:
          type: object
          required: [id, taken_at_ms, bytes]
          properties:
            id: { type: string, description: The backup's name in its store }
            taken_at_ms: { type: integer, format: int64, description: The backup has everything that was acknowledged before this time }
            bytes: { type: integer, format: int64 }
    Cut:
      type: object
      required: [id, cluster_id, taken_at_ms, pause_us, metadata, partitions]
      properties:
        id: { type: string }
        cluster_id: { type: string }
        taken_at_ms: { type: integer, format: int64, description: The cut has everything that was acknowledged before this time }
        pause_us: { type: integer, format: int64, description: The longest time for which a broker has delayed acknowledgements }
        metadata: { type: string, contentEncoding: base64, description: "The topics, configs, users with their credentials, and ACLs" }
        partitions: { type: [array, "null"], items: { $ref: "#/components/schemas/CutPartition" } }
    CutPartition:
      type: object
      required: [topic, topic_id, index, broker, logs]
      properties:
        topic: { type: string }
        topic_id: { type: string }
        index: { type: integer, format: int64 }
        missing: { type: boolean, description: "The partition was unavailable, and the cut has none of its data" }
        broker: { type: integer, format: int64, description: The broker that keeps the partition's data for this cut }
        producers: { type: string, contentEncoding: base64, description: The state of the producers at the ends of both logs }
        logs:
          description: The partition's log, and then its staging log of scheduled records
          type: array
          items:
            type: object
            required: [start, end, bytes]
            properties:
              start: { type: integer, format: int64 }
              end: { type: integer, format: int64 }
              gaps_below: { type: integer, format: int64, description: Compaction may have removed records below this offset }
              bytes: { type: integer, format: int64 }
              generation: { type: string, description: Changes whenever a compacted log is rewritten }
              remote:
                description: Present if the records from start up to this end are only in remote storage; bytes may then be too high
                type: object
                required: [end, root]
                properties: { end: { type: integer, format: int64 }, root: { type: string } }
              local_bytes: { type: integer, format: int64, description: "With remote, the size of the other records" }
              last:
                description: The batch that ends at end, unless it is only in remote storage
                type: object
                required: [epoch, crc]
                properties: { epoch: { type: integer, format: int64 }, crc: { type: integer, format: int64 } }
    CancelRequest:
      type: object
      additionalProperties: false
      properties:
        operation: { type: integer, format: int64, minimum: 1, description: "Without it, all running operations are cancelled" }
    CancelledOperations:
      type: object
      required: [cancelled]
      properties:
        cancelled: { type: array, items: { type: integer, format: int64 } }
    OperationKind: { type: string, x-extensible-enum: [remove, balance, move, replicas] }
    OperationPlan:
      type: object
      required: [kind, brokers, dry_run, resumed, bytes, moves, before, after]
      properties:
        operation: { type: integer, format: int64, description: "The ID; absent if no operation runs, as after a dry run" }
        kind: { $ref: "#/components/schemas/OperationKind" }
        brokers: { $ref: "#/components/schemas/NodeIDs", description: The brokers to remove }
        dry_run: { type: boolean }
        resumed: { type: boolean, description: "The same request was already running, and nothing was changed" }
        bytes: { type: integer, format: int64, description: The estimated amount to copy }
        moves: { type: array, items: { $ref: "#/components/schemas/PlannedMove" } }
        before: { type: array, items: { $ref: "#/components/schemas/BrokerLoad" } }
        after: { type: array, items: { $ref: "#/components/schemas/BrokerLoad" } }
        racks:
          type: array
          description: Absent if no broker has a rack
          items:
            type: object
            required: [rack, before, after]
            properties:
              rack: { type: string }
              before: { $ref: "#/components/schemas/RackLoad" }
              after: { $ref: "#/components/schemas/RackLoad" }
        warnings: { type: array, items: { type: string }, description: "How the plan makes the cluster worse, or falls short of the request" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    RackLoad:
      type: object
      required: [brokers, critical_partitions]
      properties:
        brokers: { type: integer, format: int64 }
        critical_partitions: { type: integer, format: int64, description: Partitions that have no quorum without the rack }
    PlannedMove:
      type: object
      required: [group, split, partition_count, partitions, from, to, bytes]
      properties:
        group: { type: integer, format: int64 }
        split: { type: boolean, description: The partitions leave this replica group }
        partition_count: { type: integer, format: int64 }
        partitions: { $ref: "#/components/schemas/PartitionNames" }
        from: { $ref: "#/components/schemas/NodeIDs" }
        to: { $ref: "#/components/schemas/NodeIDs", description: The preferred leader comes first }
        bytes: { type: integer, format: int64, description: The estimated amount to copy to all new replicas together }
    BrokerLoad:
      type: object
      required: [broker, replicas, leaders, bytes]
      properties:
        broker: { type: integer, format: int64 }
        replicas: { type: integer, format: int64, description: Partitions with a replica on the broker }
        leaders: { type: integer, format: int64, description: Partitions whose preferred leader is the broker }
        bytes: { type: integer, format: int64, description: The size of the broker's replicas }
        free_bytes: { type: integer, format: int64, description: The free space of its disk; absent if the broker has not reported it }
    OperationList:
      type: object
      required: [operations]
      properties:
        operations: { type: array, items: { $ref: "#/components/schemas/Operation" } }
        stale: { $ref: "#/components/schemas/Stale" }
    Operation:
      type: object
      required: [id, kind, brokers, state, started_ms, moves, moves_done, bytes, bytes_done]
      properties:
        id: { type: integer, format: int64 }
        kind: { $ref: "#/components/schemas/OperationKind" }
        brokers: { $ref: "#/components/schemas/NodeIDs", description: The brokers to remove }
        state: { type: string, x-extensible-enum: [running, done, cancelled] }
        started_ms: { type: integer, format: int64 }
        ended_ms: { type: integer, format: int64, description: Absent until the operation is done or cancelled }
        moves: { type: integer, format: int64 }
        moves_done: { type: integer, format: int64 }
        bytes: { type: integer, format: int64, description: The estimated amount to copy }
        bytes_done: { type: integer, format: int64 }
        time_left_ms: { type: integer, format: int64, description: An estimate; absent if it is unknown }
        waits_for: { type: string, description: Why the operation is not advancing; absent if it is }
    Broker:
      type: object
      required: [node, state, kafka_addr, peer_addr]
      properties:
        node: { type: integer, format: int64 }
        state:
          type: string
          description: A broker in the state aside is starting or stopping, and accepts no clients
          x-extensible-enum: [up, aside, disk_hangs, down]
        kafka_addr: { type: string, description: The address of the listener named default; empty if it is off }
        peer_addr: { type: string }
        rack: { type: string }
        clock_ahead_ms:
          type: integer
          format: int64
          description: How far the clock is ahead of the responding broker's, minus the network delay; absent if down
        feature_level: { type: integer, format: int64, description: The highest level that the broker supports; absent if down }
        catching_up: { type: boolean, description: The broker is up but has not been in sync since it started }
        drained: { type: boolean, description: The broker leads only what no other broker can lead }
        removing: { type: boolean, description: A running operation removes the broker }
        listeners: { type: array, items: { $ref: "#/components/schemas/Listener" } }
        authorization: { $ref: "#/components/schemas/Authorization" }
    Listener:
      type: object
      required: [name, protocol, addr]
      properties:
        name: { type: string }
        protocol: { type: string, x-extensible-enum: [plaintext, ssl, sasl_plaintext, sasl_ssl] }
        addr: { type: string, description: The address that is advertised to clients }
    ReplicaGroup:
      type: object
      required: [group, state, leader, term, partitions, members]
      properties:
        group: { type: integer, format: int64, description: 0 is the metadata group }
        critical_racks: { type: array, items: { type: string }, description: The racks without which the group has no quorum }
        state:
          type: string
          description: The most severe state that applies
          x-extensible-enum: [ok, under_replicated, at_risk, unwritable, offline]
        leader: { type: integer, format: int64, description: The leader's broker ID; -1 if there is none }
        term: { type: integer, format: int64 }
        partitions: { type: integer, format: int64 }
        problem:
          type: object
          description: Why the group cannot take writes; absent if it can, and during an ordinary election
          required: [cause, partitions, what, do]
          properties:
            cause:
              type: string
              x-extensible-enum: [awaits_voters, brokers_down, disk_hangs, replica_corrupt, replica_outdated,
                disk_full, clock_off, replica_copying, no_leader, leader_unconfirmed, commits_nothing,
                leader_starting, partition_offline, too_few_in_sync]
            partitions: { type: integer, format: int64, description: Number of affected partitions }
            what: { type: string, description: The cause in words }
            do: { type: string, description: The remedy }
        members:
          type: array
          items:
            type: object
            required: [node, in_sync, state, behind_marks]
            properties:
              node: { type: integer, format: int64 }
              in_sync: { type: boolean }
              state:
                type: string
                x-extensible-enum: [ok, behind, aside, disk_full, clock_off, copying, damaged, disk_hangs, down]
              behind_marks:
                type: integer
                format: int64
                description: Replication lag in Raft entries; 0 if the member is in sync or the lag is unknown
              joining: { type: boolean, description: An operation is adding the replica }
              leaving: { type: boolean, description: An operation is removing the replica }
    Lagging:
      type: boolean
      description: A schedule index had not applied all acknowledged records within 1 s. The result may lack records, or have cancelled ones. Absent if false
    OfflinePartitions:
      type: array
      description: Up to 100 offline partitions of a single node, such as orders-1. The request has left out their records. Absent if there are none
      items: { type: string }
    UnreachableBrokers:
      type: array
      description: The brokers that are down or slow. The response lacks their part. Absent if there are none
      items: { type: integer, format: int64 }
    Overview:
      type: object
      required: [now_ms, version, pending, topics_with_pending, topics]
      properties:
        now_ms: { type: integer, format: int64 }
        version: { type: string, description: The version of the responding broker }
        pending: { type: integer, format: int64, description: The pending records of all topics that the caller may describe }
        topics_with_pending: { type: integer, format: int64 }
        topics:
          type: array
          description: The 10 topics with the most pending records, and then paused topics, up to 20 in all
          items:
            type: object
            required: [topic, pending, paused]
            properties:
              topic: { type: string }
              pending: { type: integer, format: int64 }
              next_due_ms: { type: integer, format: int64, description: "Absent if no record waits, apart from paused ones" }
              paused: { type: boolean }
        health:
          type: object
          description: Absent without Describe on the cluster, like traffic and limits
          required: [status, conditions]
          properties:
            status:
              type: string
              description: The status is unready if no broker is ready
              x-extensible-enum: [ok, degraded, unready]
            conditions:
              type: array
              description: The most severe first
              items:
                type: object
                required: [name, level, what, do, seconds]
                properties:
                  name: { type: string }
                  broker: { type: integer, format: int64, description: "Absent on a single node, and for a condition of the whole cluster" }
                  level: { type: string, x-extensible-enum: [near, failing, stuck] }
                  what: { type: string }
                  do: { type: string, description: The remedy }
                  seconds: { type: integer, format: int64, description: How long the condition has been active }
        traffic:
          type: object
          required: [step_ms, points]
          properties:
            step_ms: { type: integer, format: int64 }
            points:
              type: array
              description: >-
                The last 10 minutes, oldest first, in records per second and summed over the brokers.
                A broker forgets its traffic when it restarts
              items:
                type: object
                required: [at_ms, produced, scheduled, delivered, consumed]
                properties:
                  at_ms: { type: integer, format: int64, description: The end of the step }
                  produced: { type: number, format: double, description: "Records accepted from producers, including dead letters and redriven jobs" }
                  scheduled: { type: number, format: double, description: The part of produced that became pending }
                  delivered: { type: number, format: double, description: Scheduled records that were appended when due }
                  consumed: { type: number, format: double, description: Records sent to consumers and share consumers }
                  lateness_p50_ms: { type: number, format: double, description: Interpolated in a histogram that ends at 60 s; absent in a step without deliveries }
                  lateness_p99_ms: { type: number, format: double }
        limits:
          type: array
          description: The 8 fullest limits, the fullest first. Each is listed for the broker on which it is fullest
          items:
            type: object
            required: [name, used, limit, unit, do]
            properties:
              name: { type: string, description: "Plain words, such as Disk space" }
              broker: { type: integer, format: int64, description: "Absent on a single node, and for a limit of the whole cluster" }
              used: { type: integer, format: int64 }
              limit: { type: integer, format: int64 }
              unit: { type: string, x-extensible-enum: [bytes, count] }
              do: { type: string, description: The remedy if the limit is close }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    BrokerList:
      type: object
      required: [brokers]
      properties:
        brokers: { type: array, items: { $ref: "#/components/schemas/BrokerDetail" } }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
    BrokerDetail:
      type: object
      description: An unreachable broker has no version, started_ms, disk or certificates
      required: [node, state, controller, kafka_addr, leaders, replicas, out_of_sync, certificates]
      properties:
        node: { type: integer, format: int64 }
        state: { type: string, description: As in Broker, x-extensible-enum: [up, aside, disk_hangs, down] }
        controller: { type: boolean }
        kafka_addr: { type: string }
        kafka_protocol: { type: string, description: "The security protocol at kafka_addr, in lower case; absent in a cluster" }
        rack: { type: string }
        version: { type: string }
        started_ms: { type: integer, format: int64, description: When the broker began to serve clients }
        leaders: { type: integer, format: int64, description: The partitions that it leads }
        replicas: { type: integer, format: int64, description: The partitions of which it has a replica }
        out_of_sync: { type: integer, format: int64, description: Its replicas outside the ISR }
        disk:
          type: object
          required: [total_bytes, free_bytes, data_bytes]
          properties:
            total_bytes: { type: integer, format: int64 }
            free_bytes: { type: integer, format: int64 }
            data_bytes: { type: integer, format: int64, description: The size of its partition logs and staging logs }
        certificates:
          type: array
          description: For each use of TLS, the certificate that expires first
          items:
            type: object
            required: [use, subject, expires_ms]
            properties:
              use: { type: string, description: "Plain words, such as Client connections" }
              subject: { type: string }
              expires_ms: { type: integer, format: int64 }
    JobCounts:
      type: object
      description: The jobs of a share group in the topics that the caller may describe
      required: [ready, running, retrying, blocked]
      properties:
        ready: { type: integer, format: int64, description: Includes the offsets that no member has received yet }
        running: { type: integer, format: int64 }
        retrying: { type: integer, format: int64, description: Jobs in their retry backoff }
        blocked: { type: integer, format: int64, description: Jobs that wait for an earlier job with the same key }
        dead:
          type: integer
          format: int64
          description: >-
            Dead jobs that were neither redriven nor dropped. Absent if the caller lacks Read on the
            dead-letter topic, or if a partition of that topic has no leader
        dead_is_estimate: { type: boolean, description: "The server has not read all dead letters, or their topic is compacted" }
        partial: { type: boolean, description: "A partition's leader has not responded, so ready is a lower bound" }
        scheduled:
          type: integer
          format: int64
          description: The pending records of the group's topics. Only in a list with counts, or with details; absent if 0
    RetryPolicy:
      type: object
      description: The values in effect, after all defaults and overrides
      required: [attempts, lock_ms, backoff_ms, backoff_factor, backoff_max_ms, backoff_jitter]
      properties:
        attempts: { type: integer, format: int64 }
        lock_ms: { type: integer, format: int64 }
        timeout_ms: { type: integer, format: int64, description: How long an attempt may take; absent without a limit }
        backoff_ms: { type: integer, format: int64, description: The wait before the first retry }
        backoff_factor: { type: number, format: double }
        backoff_max_ms: { type: integer, format: int64 }
        backoff_jitter: { type: number, format: double, description: The largest fraction by which a wait is extended }
    Receive:
      type: object
      additionalProperties: false
      properties:
        max: { type: integer, format: int64, minimum: 1, maximum: 1000, description: The default is 1 }
        wait: { type: string, description: A duration with a unit. The server waits at most 45 s. A wait of 10 s or more may end up to 1 s early. The default is 0s }
        complete:
          type: array
          maxItems: 1000
          items: { type: string }
          description: Receipts of jobs to complete at once
        runs: { type: boolean, description: "The worker runs workflows. A workflow queue requires it, and other queues refuse it" }
    Received:
      type: object
      required: [jobs]
      properties:
        lock_ms: { type: integer, format: int64, description: How long the jobs are locked; absent without jobs }
        timeout_ms: { type: integer, format: int64, description: "How long these attempts may take; absent without a limit. Extensions are refused from a minute later" }
        results: { type: array, items: { $ref: "#/components/schemas/Settled" }, description: One for each receipt in complete }
        retry: { $ref: "#/components/schemas/StepRetry" }
        jobs:
          type: array
          items:
            title: ReceivedJob
            type: object
            required: [receipt, topic, partition, offset, attempt, timestamp_ms]
            properties:
              receipt: { type: string, description: Opaque. It names this attempt }
              topic: { type: string }
              partition: { type: integer, format: int64 }
              offset: { type: integer, format: int64 }
              attempt: { type: integer, format: int64, description: "From 1, and at least 2 if a worker may have seen the job before" }
              suspect: { type: boolean, description: "The job may have crashed its workers. Run one such job at a time in a process, and defer the others" }
              timestamp_ms: { type: integer, format: int64 }
              deadline_ms: { type: integer, format: int64 }
              id: { type: string, description: The schedule ID }
              id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
              parent: { type: string, description: "Names this job in the schedule of a successor with its ID" }
              run: { $ref: "#/components/schemas/Run" }
              key: { type: string }
              key_base64: { type: string, description: Replaces key if it is not valid UTF-8 }
              value: { type: string }
              value_base64: { type: string, description: Replaces value if it is not valid UTF-8 }
              headers:
                type: array
                items:
                  type: object
                  required: [name]
                  properties:
                    name: { type: string }
                    value: { type: string }
                    value_base64: { type: string }
    RunState:
      type: string
      x-extensible-enum: [unstarted, waiting, active, stalled, completed, failed, cancelled, terminated]
    RunCall:
      type: string
      x-extensible-enum: [step, sleep, wait, map]
    RunRequests:
      type: object
      additionalProperties: false
      required: [requests]
      properties:
        requests:
          type: array
          maxItems: 1000
          items:
            title: RunRequest
            type: object
            additionalProperties: false
            required: [op]
            properties:
              op: { type: string, enum: [start, signal, cancel, retry, terminate, delete] }
              id: { type: string, description: "At most 255 bytes. A start without it gets a random one" }
              workflow: { type: string, description: The workflow to start }
              name: { type: string, description: The name of a signal }
              data: { description: "Any JSON of at most 1 MiB, for a start or a signal" }
              idempotency_key: { type: string, description: A run takes one signal with each name and key }
              reason: { type: string, description: For cancel and terminate }
              delay: { type: string, description: "Delays a start by a duration with a unit" }
              at: { type: string, description: The time of a start }
    RunResults:
      type: object
      required: [results]
      properties:
        results:
          type: array
          items:
            title: RunResult
            type: object
            required: [id, result]
            properties:
              id: { type: string }
              result:
                type: string
                x-extensible-enum: [done, duplicate, ended, unknown, lost, full, refused, invalid]
                description: >-
                  Only done has changed something, apart from a commit that gets full, which is stored and stalls its
                  run. lost means that the worker no longer has the run, and must stop.
              detail: { type: string }
              revision: { type: string, description: For the worker's next commit }
              cancelled: { type: boolean, description: The run of the commit has been cancelled }
              turn_ended: { type: boolean, description: The commit has finished its job }
    Run:
      type: object
      required: [id, state, changed_ms, revision, inputs]
      properties:
        id: { type: string }
        workflow: { type: string }
        version: { type: integer, format: int64, description: "Absent until the first commit" }
        round: { type: integer, format: int64, description: "The number of restarts so far; absent if it is 0" }
        state: { $ref: "#/components/schemas/RunState" }
        parent: { type: string }
        open_children: { type: integer, format: int64 }
        stalled_children: { type: integer, format: int64, description: "Only in the response for one run; absent if it is 0" }
        started_ms: { type: integer, format: int64 }
        changed_ms: { type: integer, format: int64 }
        due_ms: { type: integer, format: int64, description: "When an open run is next due; absent if it waits only for an input" }
        expires_ms: { type: integer, format: int64 }
        cancelled: { type: boolean, description: A cancellation has been requested }
        reason: { type: string, description: "Why the run has stalled or failed, or why a step or a turn is being retried" }
        cancellation: { type: string, description: The reason given for the cancellation. Not in a list }
        progress: { description: The last progress that the workflow has reported }
        result: { description: Of a run that has ended. Not in a list }
        revision: { type: string, description: Opaque. A commit repeats it }
        inputs: { type: integer, format: int64, description: "A commit repeats it" }
        values_cut: { type: boolean, description: The run is so far above its limits that values are left out }
        values:
          type: array
          items:
            title: RunValue
            type: object
            required: [kind, sequence, at_ms, data]
            properties:
              kind: { type: string, x-extensible-enum: [data, outcome, failure, deadline, children, child, signal, cancellation, result, waiting] }
              call: { $ref: "#/components/schemas/RunCall" }
              name: { type: string }
              index: { type: integer, format: int64, description: "The attempt of a step, or the place of a child" }
              key: { type: string, description: Of a signal }
              sequence: { type: integer, format: int64, description: "It rises with each value, and has gaps after a restart" }
              at_ms: { type: integer, format: int64 }
              state: { $ref: "#/components/schemas/RunState" }
              data: { description: Any JSON }
    RunList:
      type: object
      required: [runs]
      properties:
        runs: { type: array, items: { $ref: "#/components/schemas/Run" } }
        next_cursor: { type: string, description: Even an empty page may have one }
    RunWait:
      type: object
      additionalProperties: false
      required: [ids]
      properties:
        ids: { type: array, minItems: 1, maxItems: 100, items: { type: string } }
        wait: { type: string, description: "How long to wait, with a unit. The server waits at most 45 s" }
    RunCounts:
      type: object
      required: [counts]
      properties:
        counts:
          type: object
          additionalProperties: { type: integer, format: int64 }
          description: By state. Waiting and active runs count as open
    RunCommits:
      type: object
      additionalProperties: false
      required: [commits]
      properties:
        commits: { type: array, maxItems: 1000, items: { $ref: "#/components/schemas/RunCommit" } }
    RunCommit:
      type: object
      additionalProperties: false
      description: It has at most 1000 values, children and timers
      required: [receipt, id, revision, inputs]
      properties:
        receipt: { type: string }
        id: { type: string }
        revision: { type: string, description: "That of the job's run, or of the last commit" }
        inputs: { type: integer, format: int64, description: "That of the job's run" }
        version: { type: integer, format: int64, description: "That of the worker's workflow. The first commit and each restart store it. The default is 1" }
        failure: { type: string, description: "Why the worker is about to fail or defer the job. The run shows it as its reason. Such a commit stores nothing else" }
        values:
          type: array
          items:
            title: CommittedValue
            type: object
            additionalProperties: false
            required: [kind, call, name]
            properties:
              kind: { type: string, enum: [outcome, failure, waiting] }
              call: { $ref: "#/components/schemas/RunCall" }
              name: { type: string }
              index: { type: integer, format: int64 }
              data: { description: Any JSON of at most 1 MiB }
        progress: { description: Any JSON of at most 1 KiB }
        children:
          type: array
          items:
            title: RunChildren
            type: object
            additionalProperties: false
            required: [name, workflow, data]
            properties:
              name: { type: string, description: The name of the call }
              index: { type: integer, format: int64, description: "The place of the first child in the call" }
              workflow: { type: string }
              data: { type: array, items: { description: The data of one child } }
        cancel_children: { type: boolean }
        suspend:
          title: RunSuspension
          type: object
          additionalProperties: false
          description: Ends the turn until the next input or the earliest timer
          properties:
            timers:
              type: array
              items:
                title: RunTimer
                type: object
                additionalProperties: false
                required: [call, name, after_ms]
                properties:
                  call: { $ref: "#/components/schemas/RunCall" }
                  name: { type: string }
                  index: { type: integer, format: int64 }
                  after_ms: { type: integer, format: int64, description: "It counts only the first time that the run gets this timer" }
        end:
          title: RunEnd
          type: object
          additionalProperties: false
          required: [state]
          properties:
            state: { type: string, enum: [completed, failed, cancelled] }
            data: { description: The result }
        restart:
          title: RunRestart
          type: object
          additionalProperties: false
          description: >-
            Forgets the round's values, and begins the next round in the same turn. Only version and progress may go
            with it. It needs feature level 8, and a run without open children.
          properties:
            data: { description: "The next round's data, of at most 1 MiB" }
            consumed:
              type: array
              maxItems: 20000
              description: The signals that the round has consumed, in any of its turns. All others stay
              items:
                title: ConsumedSignal
                type: object
                additionalProperties: false
                required: [name, key]
                properties:
                  name: { type: string }
                  key: { type: string }
    StepRetry:
      type: object
      description: The retry settings of a workflow queue, which are the defaults of its steps
      required: [attempts, backoff_ms, backoff_factor, backoff_max_ms, backoff_jitter]
      properties:
        attempts: { type: integer, format: int64 }
        backoff_ms: { type: integer, format: int64 }
        backoff_factor: { type: number, format: double }
        backoff_max_ms: { type: integer, format: int64 }
        backoff_jitter: { type: number, format: double }
    JobReceipts:
      type: object
      additionalProperties: false
      properties:
        receipt: { type: string, description: Give either this or receipts }
        receipts: { type: array, maxItems: 1000, items: { type: string } }
    FailJobs:
      type: object
      additionalProperties: false
      properties:
        receipt: { type: string, description: Give either this or receipts }
        receipts: { type: array, maxItems: 1000, items: { type: string } }
        reason: { type: string, description: A reason of more than 2048 bytes loses its middle }
        retry_in: { type: string, description: "The wait before the next attempt, with a unit, up to 3650d. It replaces the backoff" }
        final: { type: boolean, description: Send the job to the dead letters at once }
    DeferJobs:
      type: object
      additionalProperties: false
      properties:
        receipt: { type: string, description: Give either this or receipts }
        receipts: { type: array, maxItems: 1000, items: { type: string } }
        in: { type: string, description: "A duration with a unit, up to 3650d. The default is 0s" }
    SettledResult:
      type: string
      x-extensible-enum: [done, repeated, finished, lost, invalid, foreign, not_renewable]
      description: >-
        Only done has changed something. repeated means that the same request was applied before. finished
        means that the job needs no worker, and that the leader does not know which attempt ended it.
    Settled:
      type: object
      required: [result]
      properties:
        result: { $ref: "#/components/schemas/SettledResult" }
        cancelled: { type: boolean, description: "Only for an extension. The job has been cancelled, and is not retried" }
    Settlement:
      type: object
      properties:
        result: { $ref: "#/components/schemas/SettledResult" }
        cancelled: { type: boolean, description: As in Settled }
        results: { type: array, items: { $ref: "#/components/schemas/Settled" } }
        lock_ms: { type: integer, format: int64, description: Only for an extension. How long the jobs are locked from now }
    ShareList:
      type: object
      required: [groups]
      properties:
        next_cursor: { type: string, description: Absent on the last page }
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
        groups:
          type: array
          items:
            type: object
            required: [state]
            properties:
              group: { type: string }
              group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
              state: { type: string, x-extensible-enum: [Empty, Stable] }
              paused: { type: boolean, description: Absent unless the group is paused }
              workflows: { type: boolean, description: Absent unless it is a workflow queue whose topic the caller may describe }
              blocked: { type: integer, format: int64, description: Jobs that wait for an earlier job with the same key; absent if there are none }
              limits:
                description: Absent if the group has none, or if the caller lacks DescribeConfigs on the group
                $ref: "#/components/schemas/ShareLimits"
              braking: { type: boolean, description: "Only with counts; absent unless a member's brake is engaged" }
              http_workers: { type: integer, format: int64, description: "As in Share" }
              members: { type: integer, format: int64, description: "Only with counts, like topics and jobs" }
              topics: { type: array, items: { type: string }, description: The topics in which the group has state or subscribers }
              jobs: { $ref: "#/components/schemas/JobCounts" }
    Share:
      type: object
      required: [state, lag, members, partitions]
      properties:
        jobs: { $ref: "#/components/schemas/JobCounts" }
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        state: { type: string, x-extensible-enum: [Empty, Stable] }
        paused: { type: boolean, description: Absent unless the group is paused }
        workflows: { type: boolean, description: Absent unless it is a workflow queue whose topic the caller may describe }
        blocked: { type: integer, format: int64, description: Jobs that wait for an earlier job with the same key; absent if there are none }
        limits:
          description: Absent if the group has none, or if the caller lacks DescribeConfigs on the group
          $ref: "#/components/schemas/ShareLimits"
        unreachable: { $ref: "#/components/schemas/UnreachableBrokers" }
        sources:
          type: array
          description: Only with details. The group's topics that the caller may describe
          items:
            type: object
            required: [topic, scheduled]
            properties:
              topic: { type: string }
              scheduled: { type: integer, format: int64, description: The topic's pending records }
              retry:
                description: Absent if the caller lacks DescribeConfigs on the group or on the topic
                $ref: "#/components/schemas/RetryPolicy"
        history:
          type: object
          description: >-
            Only with details, and if the caller may describe all of the group's topics. It covers up to ten minutes,
            and starts again when the group's coordinator restarts or changes
          required: [step_ms, points]
          properties:
            step_ms: { type: integer, format: int64 }
            points:
              type: array
              description: Oldest first. The rates are in jobs per second
              items:
                type: object
                required: [at_ms, ready, running, retrying, blocked, completed_rate, dead_rate, dropped_rate]
                properties:
                  at_ms: { type: integer, format: int64 }
                  ready: { type: integer, format: int64 }
                  running: { type: integer, format: int64 }
                  retrying: { type: integer, format: int64 }
                  blocked: { type: integer, format: int64 }
                  completed_rate: { type: number, format: double }
                  dead_rate: { type: number, format: double }
                  dropped_rate: { type: number, format: double }
        dead_letter_topic_hidden:
          type: boolean
          description: The group has a dead-letter topic, but the caller may not see its name
        dead_letter_topic: { type: string, description: Absent if none is configured }
        timeout_ms:
          type: integer
          format: int64
          description: >-
            How long an attempt may take, or -1 for no limit. Absent if the group is no queue, or if the caller may not
            read its configs
        http_workers:
          type: integer
          format: int64
          description: >-
            The clients that wait in a poll, or have sent a worker's request in the last 30 s. They are told apart by
            user, address and User-Agent, and are not members. Absent if there are none
        lag: { type: integer, format: int64, description: The sum of the known partition lags }
        oldest_ready_ms: { type: integer, format: int64, description: How long the oldest ready job has waited; absent below a minute }
        runnable:
          type: integer
          format: int64
          description: >-
            The jobs that are in flight, ready or undelivered, for an autoscaler. In a paused group, only those in flight.
            It ignores the rate limit and the concurrency limit
        unknown_lag_partitions:
          type: integer
          format: int64
          description: Partitions whose leader has not responded. If this is above 0, lag is only a lower bound
        members:
          type: array
          items:
            type: object
            required: [member_id, client_id, client_host, topics, partitions]
            properties:
              member_id: { type: string }
              client_id: { type: string }
              client_host: { type: string }
              topics: { type: array, items: { type: string }, description: The subscribed topics }
              partitions: { type: integer, format: int64, description: Number of assigned partitions }
              braking:
                type: boolean
                description: The member is a webhook worker that takes its endpoint for down, and puts jobs off. Absent otherwise
        partitions:
          type: array
          description: All partitions of the group's topics, sorted by topic and partition
          items:
            type: object
            required: [topic, partition, start, in_flight, ready, waiting, dead]
            properties:
              topic: { type: string }
              partition: { type: integer, format: int64 }
              start:
                type: integer
                format: int64
                description: >-
                  The first unfinished offset. If no member has fetched yet, it is the offset at
                  which the group would start now, or -1 without a leader
              end: { type: integer, format: int64, description: The offset of the next record; absent without a leader }
              lag: { type: integer, format: int64, description: Offsets that remain to be processed; absent without a leader }
              in_flight: { type: integer, format: int64, description: Records that members have acquired }
              ready: { type: integer, format: int64, description: Records available for immediate redelivery }
              waiting: { type: integer, format: int64, description: Records waiting for their retry backoff }
              dead: { type: integer, format: int64, description: Records whose dead letter has not been written yet }
              blocked: { type: integer, format: int64, description: Records that wait for an earlier record with the same key; absent if there are none }
              undelivered: { type: integer, format: int64, description: Offsets not yet delivered to any member; absent without a leader }
              accepted: { type: integer, format: int64, description: Records that members have accepted }
              dead_lettered: { type: integer, format: int64, description: Records whose dead letter was written }
              dropped: { type: integer, format: int64, description: "Records that ended without an accept or a dead letter. The reasons are those of last_drop, and expired, overlap, cancelled and operator" }
              skipped: { type: integer, format: int64, description: "Offsets without a job for the group, such as transaction markers" }
              last_drop:
                type: object
                description: >-
                  The record that was dropped last; absent if there is none. It leaves out the drops that
                  a user has asked for: expired, overlap, cancelled and operator
                required: [offset, reason, at_ms]
                properties:
                  offset: { type: integer, format: int64 }
                  reason:
                    type: string
                    x-extensible-enum: [rejected, delivery_limit, retention, compaction, reset, truncation]
                  at_ms: { type: integer, format: int64, description: Milliseconds since 1970 }
    Reset:
      type: object
      additionalProperties: false
      description: Give exactly one of to, to_offset and to_time
      properties:
        topic: { type: string, minLength: 1, description: Defaults to all partitions in which the group has state }
        partition: { type: integer, format: int64, minimum: 0 }
        to: { type: string, enum: [earliest, latest] }
        to_offset: { type: integer, format: int64, minimum: 0, description: Clamped to the range of the log }
        to_time: { $ref: "#/components/schemas/Moment" }
        dry_run: { type: boolean, description: Change nothing }
        preview: { $ref: "#/components/schemas/PreviewToken" }
    ShareMoves:
      type: object
      required: [moves]
      properties:
        preview: { $ref: "#/components/schemas/PreviewToken" }
        warnings: { type: array, items: { type: string }, description: "What the reset leaves out, revives or would be refused for" }
        moves:
          type: array
          items:
            type: object
            required: [topic, partition, from, to]
            properties:
              topic: { type: string }
              partition: { type: integer, format: int64 }
              from: { type: [integer, "null"], format: int64, description: null where the group had not begun }
              to: { type: integer, format: int64 }
    JobSelection:
      type: object
      additionalProperties: false
      properties:
        state:
          type: array
          items: { type: string, enum: [ready, running, acquired, retrying, waiting, blocked, dead] }
          description: Filter by state. The default is retrying for a retry, also dead with id, and all states but dead for a drop
        topic: { type: string, minLength: 1, description: Filter by the topic of the job's record }
        partition: { type: integer, format: int64, minimum: 0, description: Filter by its partition; requires topic }
        offset: { type: integer, format: int64, minimum: 0, description: Filter by its offset; requires partition }
        key: { type: string, minLength: 1, description: Filter by its key }
        key_base64: { type: string, minLength: 1, contentEncoding: base64, description: Filter by a key that is not UTF-8 }
        id: { type: string, minLength: 1, description: Filter by its schedule ID }
        id_base64: { type: string, minLength: 1, contentEncoding: base64, description: Filter by a schedule ID that is not UTF-8 }
        failure: { type: string, minLength: 1, description: "Filter by a part of the reason of its last failure, in any letter case" }
        all: { type: boolean, description: Must be true if there is no filter }
        dry_run: { type: boolean, description: Only count the jobs }
        preview: { $ref: "#/components/schemas/PreviewToken" }
        cursor: { type: [string, "null"], description: The next_cursor of the previous response; requires the same filter }
    JobsChanged:
      type: object
      required: [matched, changed, running]
      properties:
        matched: { type: integer, format: int64, description: The selected jobs. Some may have finished or started before the change }
        changed: { type: integer, format: int64, description: The jobs that were made ready or dropped; 0 in a dry run }
        running: { type: integer, format: int64, description: "The selected jobs that workers hold, which are not retried" }
        next_cursor: { type: string, description: Absent after the last step }
        preview: { $ref: "#/components/schemas/PreviewToken" }
        redriven: { type: integer, format: int64, description: The dead jobs among those that a retry by ID has changed }
        left_out:
          type: object
          description: The jobs that match the filter of a request without state, and that it does not change
          properties: { running: { type: integer, format: int64 }, blocked: { type: integer, format: int64 }, dead: { type: integer, format: int64 } }
        note: { $ref: "#/components/schemas/Note" }
    NewQueue:
      type: object
      description: The fields are the flags of chronos queue create, with the same defaults
      additionalProperties: false
      required: [name]
      properties:
        name: { type: string, minLength: 1, description: The name of the topic }
        group: { type: string, minLength: 1, description: The ID of the share group; defaults to name }
        partitions: { type: integer, format: int64, minimum: 1, description: "The default is 6, or 1 with ordered, unique or a limit for each key" }
        replicas: { type: integer, format: int64, minimum: 1, description: The replication factor of both topics }
        attempts: { type: integer, format: int64, minimum: 1, description: The default is 10 }
        backoff: { type: string, description: The wait before the first retry. The default is 1s }
        backoff_factor: { type: number, format: double, minimum: 1, description: The default is 3 }
        backoff_max: { type: string, description: "The default is 1h, or 10 times the backoff if that is longer" }
        backoff_jitter: { type: number, format: double, minimum: 0, maximum: 1, description: The default is 0.2 }
        dead_letter_retention: { type: string, description: "A duration after which dead jobs are deleted, or forever. By default they stay" }
        ordered: { type: boolean, description: "Run the jobs with the same key in order, one at a time" }
        rate: { type: string, description: "The most jobs that the group starts, such as 100/s" }
        concurrency: { type: integer, format: int64, minimum: 0, description: The most jobs that all workers together hold }
        lock: { type: string, description: "How long a worker holds a job without renewing it, such as 5m" }
        timeout: { type: string, description: "How long an attempt may take, such as 2m, or forever. A new queue has 12h" }
        fair: { type: boolean, description: Let the keys take turns; ordered implies it }
        key_rate: { type: string, description: The most jobs with one key that start in a partition }
        key_concurrency: { type: integer, format: int64, minimum: 0, description: The most jobs with one key that run at once in a partition }
        unique: { type: boolean, description: Drop a job while another with its schedule ID is unfinished }
        no_burst: { type: boolean, description: Never exceed a rate to catch up after an idle time }
        no_worker_warning: { type: boolean, description: Do not report ready jobs without a worker }
        workflows: { type: boolean, description: Make it a queue for the runs of workflows }
        retention: { type: string, description: "How long a workflow queue keeps a run after its end. A new queue has 7d" }
        update: { type: boolean, description: Let the given fields replace existing settings. Fewer partitions or other replicas still conflict }
        dry_run: { type: boolean, description: Only validate the plan }
    QueuePlan:
      type: object
      required: [dry_run, topic, dead_letter_topic, group, sets_start_offsets]
      properties:
        dry_run: { type: boolean }
        topic: { $ref: "#/components/schemas/QueuePart" }
        dead_letter_topic: { $ref: "#/components/schemas/QueuePart" }
        group: { $ref: "#/components/schemas/QueuePart" }
        sets_start_offsets: { type: boolean, description: The group starts at the topic's earliest records }
        warnings: { type: array, items: { type: string }, description: Settings that will not have their whole effect }
    QueuePart:
      type: object
      required: [name, action, settings]
      properties:
        name: { type: string }
        action: { type: string, x-extensible-enum: [none, create, change] }
        settings: { type: object, additionalProperties: { type: string }, description: The values after the plan }
        set: { type: array, items: { type: string }, description: The settings that the plan writes }
        differences:
          type: array
          description: The existing values that a new queue would not have. They stay
          items:
            type: object
            required: [name, wanted, conflict]
            properties:
              name: { type: string }
              wanted: { type: string }
              conflict: { type: boolean }
    Redrive:
      type: object
      additionalProperties: false
      properties:
        limit: { type: integer, format: int64, minimum: 1, maximum: 10000, description: Maximum dead letters of this group to process. The default is 100 }
        until:
          type: array
          items: { type: integer, format: int64, minimum: 0 }
          description: The offset at which to stop in each partition of the dead-letter topic; defaults to the current end
        dry_run: { type: boolean, description: "Only count the remaining offsets or, with a filter, the selected dead letters" }
        preview: { $ref: "#/components/schemas/PreviewToken" }
        all_groups: { type: boolean, description: Deliver the records to every share group of their topic }
        topic: { type: string, minLength: 1, description: Filter by the topic of the original record }
        partition: { type: integer, format: int64, minimum: 0, description: Filter by its partition; requires topic }
        offset: { type: integer, format: int64, minimum: 0, description: Filter by its offset; requires partition }
        key: { type: string, minLength: 1, description: Filter by its key }
        key_base64: { type: string, minLength: 1, contentEncoding: base64, description: Filter by a key that is not UTF-8 }
        id: { type: string, minLength: 1, description: Filter by its schedule ID }
        id_base64: { type: string, minLength: 1, contentEncoding: base64, description: Filter by a schedule ID that is not UTF-8 }
        failure: { type: string, minLength: 1, description: "Filter by a part of the reason of its last failure, in any letter case" }
        dead_from:
          description: Only jobs that were dead-lettered at or after this time
          $ref: "#/components/schemas/Moment"
        dead_to:
          description: Only jobs that were dead-lettered before this time
          $ref: "#/components/schemas/Moment"
        cursor: { type: [string, "null"], description: The next_cursor of the previous response; requires the same filter }
        resend_unconfirmed:
          type: boolean
          description: Also send the jobs that an interrupted redrive with a filter may have sent
    Redriven:
      type: object
      required: [topic, sent, others, lost, left, until]
      properties:
        topic: { type: string, description: The dead-letter topic }
        sent: { type: integer, format: int64, description: Records appended to their source partitions }
        others: { type: integer, format: int64, description: Skipped records that are not dead letters of this group }
        lost: { type: integer, format: int64, description: Dead letters whose original record no longer exists }
        unreachable:
          type: integer
          format: int64
          description: >-
            Jobs that stay dead, because their topic is absent or the group would not get them. `note` has
            the cause. Without a cursor, the next request counts them again
        warning:
          type: string
          description: >-
            For people. Present if jobs go to a topic that the group does not read, which needs `topic` or
            `all_groups`, or if `all_groups` may give a cancelled job that a reset has revived to other groups
        left: { type: integer, format: int64, description: "Offsets that remain to be processed, without the jobs counted as `unreachable`" }
        until: { type: array, items: { type: integer, format: int64 }, description: Pass this value in the next request }
        preview: { $ref: "#/components/schemas/PreviewToken" }
        matched: { type: integer, format: int64, description: The dead letters that this step of a dry run with a filter has selected }
        next_cursor: { type: string, description: Present if there is a filter and left is above 0 }
        note: { $ref: "#/components/schemas/Note" }
        targets:
          type: array
          items: { type: string }
          description: In a dry run with authorization on, the topics that may get records and that the caller may describe
    JobPage:
      type: object
      required: [jobs]
      properties:
        jobs: { type: array, items: { $ref: "#/components/schemas/Job" } }
        next_cursor: { type: string, description: Absent on the last page }
        dead_letters_hidden: { type: boolean, description: The caller lacks Read on the dead-letter topic }
        unordered:
          type: boolean
          description: >-
            Despite order=newest_failure, some failures are among the other jobs, by position. That applies
            to the retrying jobs if there are more than 10,000, or in more than 100 partitions.
            It applies to the dead letters if their topic has more than 256 partitions, or one is offline.
        note: { $ref: "#/components/schemas/Note" }
    JobState:
      type: string
      description: >-
        A ready job is available to a worker, or the group has not looked at it yet. A waiting job is
        in its retry backoff. A blocked job waits for an earlier job with the same key.
      x-extensible-enum: [ready, acquired, waiting, blocked, dead]
    Job:
      type: object
      description: The topic, partition and offset are those of the original record, even for a dead job
      required: [topic, partition, offset, state, attempts]
      properties:
        topic: { type: string }
        partition: { type: integer, format: int64 }
        offset: { type: integer, format: int64 }
        state: { $ref: "#/components/schemas/JobState" }
        state_name:
          type: string
          description: The state as the commands and the console name it
          x-extensible-enum: [ready, running, retrying, blocked, dead]
        key: { type: string }
        key_base64: { type: string, description: Replaces key if it is not valid UTF-8 }
        id: { type: string, description: The schedule ID }
        id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
        timestamp_ms: { type: integer, format: int64, description: The record's timestamp; absent if the job has a dead letter }
        deadline_ms: { type: integer, format: int64, description: The time after which the job is dropped as expired }
        attempts: { type: integer, format: int64, description: "The attempts so far, including a running one" }
        next_attempt_ms: { type: integer, format: int64, description: When the backoff of a waiting job ends }
        lock_end_ms: { type: integer, format: int64, description: When the lock of an acquired job expires unless it is renewed }
        failure: { type: string, description: The worker's reason for the last failed attempt; absent if it is unknown }
        failed_at_ms: { type: integer, format: int64, description: "When the last attempt failed; absent if that is unknown, or the job has a dead letter" }
        hint: { type: string, description: Advice for a dead job whose worker gave no reason }
        owner:
          type: object
          description: The member that holds an acquired job. Its client needs Describe on all topics of the member
          required: [member_id]
          properties:
            member_id: { type: string }
            client_id: { type: string }
            client_host: { type: string }
        dead_letter:
          type: object
          description: Absent until the dead letter of a dead job is written
          required: [topic, partition, offset, at_ms, message]
          properties:
            topic: { type: string }
            partition: { type: integer, format: int64 }
            offset: { type: integer, format: int64 }
            at_ms: { type: integer, format: int64, description: When the job was dead-lettered }
            message: { type: string, description: The header __dlq.errors.message }
            unconfirmed: { type: boolean, description: "A redrive has begun to send the job, and has not finished" }
        value_bytes: { type: integer, format: int64, description: "Only in a list with values: the size of the whole value" }
        value: { type: string, description: "Absent if the value is null. A list has only its beginning, on request" }
        value_base64: { type: string, description: Replaces value if it is not valid UTF-8 }
        headers:
          type: array
          description: Only for a single job. A dead job has the headers of its dead letter if that includes the record
          items:
            type: object
            required: [name]
            properties:
              name: { type: string }
              value: { type: string }
              value_base64: { type: string }
        record_deleted: { type: boolean, description: "Only for a single job: its key, value and headers no longer exist" }
    History:
      type: object
      required: [summary, topics, searched, incomplete]
      properties:
        id: { type: string }
        id_base64: { type: string, description: Replaces id if it is not valid UTF-8 }
        summary: { type: string, description: "One sentence for people, whose wording may change" }
        topics:
          type: array
          description: "The topics that have events, a pending record or a job with the ID, by name"
          items: { $ref: "#/components/schemas/TopicHistory" }
        searched:
          type: object
          required: [topics]
          properties:
            topics: { type: integer, format: int64, description: The number of searched topics }
            topics_off: { type: integer, format: int64, description: Those of them that keep no history }
            since: { type: string, description: since_ms in RFC 3339 }
            since_ms: { type: integer, format: int64, description: The start of the longest history among the topics }
            latest_since_ms: { type: integer, format: int64, description: "The start of the shortest history, if it differs" }
        incomplete: { type: boolean, description: A part of the history could not be read; gaps says which and why }
        gaps:
          type: array
          items:
            type: object
            required: [topic, part, cause]
            properties:
              topic: { type: string }
              partition: { type: integer, format: int64, description: Absent if whole queues may be missing }
              part: { type: string, x-extensible-enum: [events, queues] }
              cause: { type: string }
        omitted_gaps: { type: integer, format: int64, description: The number of gaps beyond the first 20 }
    TopicHistory:
      type: object
      required: [topic, fate, summary, known, pending, events, queues]
      properties:
        topic: { type: string }
        fate:
          type: string
          description: >-
            The fate of the record with an unfinished job, or else of the latest record that is no duplicate. After a
            delivery, it is the state of the job if that is the same in all queues, and otherwise delivered. A pending
            record that recurs always decides
          x-extensible-enum:
            [scheduled, recurring, paused, cancelled, expired, ended, delivered, ready, running, retrying, blocked, dead,
             completed, dropped, unknown]
        summary: { type: string, description: The fate as a sentence }
        known: { type: boolean, description: False if the topic only has cancellations that found nothing }
        next_due_ms: { type: integer, format: int64, description: "The next due time, or the next attempt's if fate is retrying; absent if nothing waits, or the series is paused" }
        attempts: { type: integer, format: int64, description: "The attempts of the job that fate describes, or of the latest run, including a running one" }
        last_failure: { type: string, description: "Why the latest failed attempt of the job that fate describes, or of the latest run, has failed" }
        history_off: { type: boolean, description: The topic keeps no history }
        since_ms: { type: integer, format: int64, description: The start of the period that the history covers }
        truncated: { type: boolean, description: "The ID has too many events, so the oldest are left out" }
        next_cursor: { type: string, description: Continues with the older events of this topic }
        pending:
          type: array
          description: The records with the ID that are pending now
          items:
            type: object
            required: [partition, position, due_ms]
            properties:
              partition: { type: integer, format: int64 }
              position: { type: string }
              due_ms: { type: integer, format: int64 }
              recurring: { type: boolean }
              paused: { type: boolean, description: The recurring record skips its runs }
              overdue: { type: boolean }
              topic_paused: { type: boolean, description: "The record is overdue, and its topic is paused" }
        events: { type: array, description: Oldest first, items: { $ref: "#/components/schemas/HistoryEvent" } }
        queues: { type: array, items: { $ref: "#/components/schemas/QueueHistory" } }
    HistoryEvent:
      type: object
      required: [type, description, at_ms, partition]
      properties:
        type:
          type: string
          x-extensible-enum:
            [accepted, replaced, moved, cancelled, cancel_missed, expired, delivered, ended, skipped, paused, resumed,
             extra_run, unknown]
        description: { type: string, description: The event in words }
        at_ms: { type: integer, format: int64 }
        partition: { type: integer, format: int64 }
        position: { type: string, description: The position of the record }
        recurring: { type: boolean }
        due_ms: { type: integer, format: int64, description: "The due time; the new one for a move, and the first of skipped runs" }
        previous_due_ms: { type: integer, format: int64, description: The due time before a move }
        expire_ms: { type: integer, format: int64, description: "The expiry time of an accepted or expired record, while history has its acceptance" }
        offset: { type: integer, format: int64, description: The offset of a delivery }
        lateness_ms: { type: integer, format: int64, description: The time from due_ms to the delivery }
        run: { type: integer, format: int64, description: "The number of a recurring record's delivery, from 1" }
        next_due_ms: { type: integer, format: int64, description: The due time of the run that follows the skipped ones }
        runs: { type: integer, format: int64, description: The number of skipped runs. Absent if it is not known }
        why: { type: string, description: Why runs were skipped, x-extensible-enum: [too_late, paused, quota, missed] }
    QueueHistory:
      type: object
      required: [jobs]
      properties:
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        paused: { type: boolean }
        jobs:
          type: array
          description: The job of each delivery, followed by its redriven copies
          items: { $ref: "#/components/schemas/JobHistory" }
    JobHistory:
      type: object
      required: [partition, offset, delivery_offset, state, fate, summary, attempts, failures]
      properties:
        partition: { type: integer, format: int64 }
        offset: { type: integer, format: int64 }
        delivery_offset: { type: integer, format: int64, description: The offset of the delivery; a redriven copy has a later offset }
        run: { type: integer, format: int64, description: As in the delivery's event }
        fate:
          type: string
          description: The state in the terms of the topic's fate
          x-extensible-enum: [ready, running, retrying, blocked, dead, completed, dropped, cancelled, expired, delivered]
        listed_only:
          type: boolean
          description: The queue lists the job, but the page lacks its delivery. delivery_offset then equals offset
        state:
          type: string
          description: >-
            not_read means that the queue started after the job. unknown means that the queue is past the job, but has
            no outcome for it
          x-extensible-enum: [ready, running, retrying, blocked, dead, completed, dropped, not_read, unknown]
        why:
          type: string
          description: Why the job is dead or was dropped
          x-extensible-enum:
            [cancelled, expired, overlap, duplicate, operator, retention, compaction, rejected, delivery_limit]
        summary: { type: string, description: The state as a sentence }
        at_ms: { type: integer, format: int64, description: The time of the outcome }
        attempts: { type: integer, format: int64, description: "The attempts so far, including a running or successful one" }
        next_attempt_ms: { type: integer, format: int64 }
        cancelled: { type: boolean, description: "The job is running or dead, and will not run again" }
        unlisted: { type: boolean, description: "The job was dead, and an operator or retention has removed it since" }
        before_reset: { type: boolean, description: The outcome is older than the last reset of the queue's offsets }
        dead_letter_topic: { type: string }
        redriven_ms: { type: integer, format: int64, description: When the dead job was redriven }
        failures:
          type: array
          description: The newest failed attempts, oldest first
          items:
            type: object
            required: [attempt, at_ms, cause, description]
            properties:
              attempt: { type: integer, format: int64 }
              at_ms: { type: integer, format: int64 }
              cause: { type: string, x-extensible-enum: [released, rejected, lock_expired, worker_lost, unknown] }
              description: { type: string, description: The cause as a sentence }
              reason: { type: string, description: The worker's text }
        omitted_failures: { type: integer, format: int64, description: The number of older failed attempts }
        cancelled_as:
          type: string
          description: The state in which a cancellation found the job that it dropped
          x-extensible-enum: [ready, retrying, blocked, running]
        incomplete: { type: boolean, description: A limit may have cost the job failures or its outcome }
        reasons_hidden: { type: boolean, description: "The job is dead, and the caller may not read its dead letter" }
    JobChange:
      type: object
      required: [done, state]
      properties:
        done: { type: boolean }
        state:
          description: The state before the change
          $ref: "#/components/schemas/JobState"
        reason: { type: string, description: Why done is false }
    ShareSettings:
      type: object
      required: [paused, limits]
      properties:
        warnings: { type: array, items: { type: string }, description: Changed settings that will not have their whole effect }
        group: { type: string }
        group_base64: { type: string, description: Replaces group if it is not valid UTF-8 }
        paused: { type: boolean }
        limits: { $ref: "#/components/schemas/ShareLimits" }
        plan: { $ref: "#/components/schemas/QueuePlan" } # after a change with the fields of NewQueue
    ShareLimits:
      type: object
      required: [key_ordering, rate_limit, concurrency_limit, priorities]
      properties:
        key_ordering: { type: boolean, description: "Jobs with the same key in a partition run in order, one at a time" }
        rate_limit: { type: string, description: "How many jobs may start, such as 100/s or 30/min; 0 means no limit" }
        concurrency_limit: { type: integer, format: int64, description: How many jobs the members may hold at once; 0 means no limit }
        key_fairness: { type: boolean, description: The keys of a partition take turns. Absent means false }
        key_rate_limit: { type: string, description: How many jobs with one key may start in a partition. Absent means no limit }
        key_concurrency_limit: { type: integer, format: int64, description: How many jobs with one key may run in a partition. Absent means no limit }
        rate_burst: { type: boolean, description: The rate limits let the group catch up after an idle time. Absent means true }
        unique: { type: boolean, description: A job is dropped while another with its schedule ID is unfinished in its partition. Absent means false }
        worker_warning: { type: boolean, description: Health and alerts report ready jobs without a worker. Absent means true }
        priorities:
          type: array
          description: The topics in strict order of priority, unless they have weights
          items:
            type: object
            required: [topic]
            properties:
              topic: { type: string }
              weight: { type: integer, format: int64 }
    ChangeLimits:
      type: object
      description: >-
        The fields up to unique are those of NewQueue, without its defaults. The fields after it are those of
        ShareLimits, and cannot be combined with the others, except for unique
      additionalProperties: false
      minProperties: 1
      properties:
        name: { type: string, minLength: 1, description: The name of the queue's topic; defaults to the group }
        partitions: { type: integer, format: int64, minimum: 1, description: The number can only grow }
        replicas: { type: integer, format: int64, minimum: 1, description: Only the present value is accepted; POST /v1/cluster/replicas changes it }
        attempts: { type: integer, format: int64, minimum: 1 }
        backoff: { type: string, description: The wait before the first retry }
        backoff_factor: { type: number, format: double, minimum: 1 }
        backoff_max: { type: string }
        backoff_jitter: { type: number, format: double, minimum: 0, maximum: 1 }
        dead_letter_retention: { type: string, description: "A duration, or forever" }
        ordered: { type: boolean, description: "Run the jobs with the same key in order, one at a time" }
        rate: { type: string, description: "The most jobs that the group starts, such as 100/s" }
        concurrency: { type: integer, format: int64, minimum: 0, description: The most jobs that all workers together hold }
        lock: { type: string, description: "How long a worker holds a job without renewing it, such as 5m" }
        timeout: { type: string, description: "How long an attempt may take, such as 2m, or forever. A new queue has 12h" }
        fair: { type: boolean, description: Let the keys take turns; ordered implies it }
        key_rate: { type: string, description: The most jobs with one key that start in a partition }
        key_concurrency: { type: integer, format: int64, minimum: 0, description: The most jobs with one key that run at once in a partition }
        no_burst: { type: boolean, description: Never exceed a rate to catch up after an idle time }
        no_worker_warning: { type: boolean, description: Do not report ready jobs without a worker }
        retention: { type: string, description: "How long a workflow queue keeps a run after its end. A new queue has 7d" }
        workflows: { type: boolean, description: "It is fixed when a queue is created, so a change refuses it" }
        dry_run: { type: boolean, description: Only validate the change }
        unique: { type: boolean, description: Drop a job while another with its schedule ID is unfinished }
        key_ordering: { type: boolean }
        rate_limit: { type: [string, number], description: "Jobs per period, such as 30/min or 100/10s. A number is per second, and 0 removes the limit" }
        concurrency_limit: { type: integer, format: int64, minimum: 0, description: 0 removes the limit }
        key_fairness: { type: boolean }
        key_rate_limit: { type: [string, number], description: "Like rate_limit, for each key of a partition" }
        key_concurrency_limit: { type: integer, format: int64, minimum: 0, description: 0 removes the limit }
        rate_burst: { type: boolean }
        worker_warning: { type: boolean }
        priorities:
          type: [array, "null"] # Otherwise a generated Java client sends an empty array in every request.
          maxItems: 100
          description: Either all topics have a weight, or none. An empty array removes the priorities, and null keeps them
          items:
            type: object
            additionalProperties: false
            required: [topic]
            properties:
              topic: { type: string, minLength: 1 }
              weight: { type: integer, format: int64, minimum: 1, maximum: 1000 }
    Problem:
      description: Problem details of RFC 9457
      type: object
      required: [type, title, status, detail]
      properties:
        type:
          type: string
          description: Identifies the kind of problem. Handle an unknown type according to the status
          x-extensible-enum:
            - urn:chronosdb:problem:invalid
            - urn:chronosdb:problem:forbidden
            - urn:chronosdb:problem:unknown-path
            - urn:chronosdb:problem:not-pending
            - urn:chronosdb:problem:unknown-topic
            - urn:chronosdb:problem:method
            - urn:chronosdb:problem:too-large
            - urn:chronosdb:problem:media-type
            - urn:chronosdb:problem:busy
            - urn:chronosdb:problem:unavailable
            - urn:chronosdb:problem:timed-out
            - urn:chronosdb:problem:internal
            - urn:chronosdb:problem:unknown-job
            - urn:chronosdb:problem:job-state
            - urn:chronosdb:problem:unknown-record
            - urn:chronosdb:problem:unknown-user
            - urn:chronosdb:problem:unknown-group
            - urn:chronosdb:problem:has-members
            - urn:chronosdb:problem:refused
            - urn:chronosdb:problem:unauthenticated
            - urn:chronosdb:problem:throttled
            - urn:chronosdb:problem:unknown-broker
            - urn:chronosdb:problem:cut-gone
            - urn:chronosdb:problem:diverged
            - urn:chronosdb:problem:lock-lost
            - urn:chronosdb:problem:invalid-receipt
            - urn:chronosdb:problem:foreign-receipt
            - urn:chronosdb:problem:stale-preview
            - urn:chronosdb:problem:unknown-run
        title: { type: string }
        status: { type: integer, format: int64 }
        detail: { type: string, description: Human-readable cause and remedy }
        matched: { type: integer, format: int64, description: The new count of a selection whose preview is stale }
        progress:
          description: The work that a bulk request completed before it failed; the cursor repeats the failed page
          $ref: "#/components/schemas/Many"
        redriven:
          description: The work that a redrive completed before it failed
          $ref: "#/components/schemas/Redriven"
        conflicts:
          type: array
          description: The existing settings that keep a queue from being created
          items:
            type: object
            required: [resource, name, setting, value, wanted]
            properties:
              resource: { type: string, x-extensible-enum: [topic, dead-letter topic, share group] }
              name: { type: string }
              setting: { type: string }
              value: { type: string }
              wanted: { type: string }
        receipts:
          description: The records of a produce request that are stored, and those that have failed
          $ref: "#/components/schemas/Receipts"
