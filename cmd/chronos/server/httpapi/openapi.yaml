openapi: 3.1.0
info:
  title: ChronosDB schedules
  version: "1"
  license: { name: Apache-2.0, identifier: Apache-2.0 }
  description: >-
    See what is scheduled and how share groups stand, and steer both.
    There is no authentication. What changes something is
    taken from this machine only, unless the server was started with --http-allow-remote-writes,
    and never from a page of another site in a browser. An answer of 4xx has done nothing. Every
    order may be repeated. Times are Unix milliseconds, or RFC 3339 with a zone where they are sent.
    Later versions may answer with more fields, and with more values where x-extensible-enum names
    those of today; a client ignores fields that it does not know. A request with an unknown field is
    refused.
servers:
  - url: http://127.0.0.1:8080

paths:
  /v1/openapi.yaml:
    get:
      operationId: getDescription
      summary: This description
      responses:
        "200":
          description: OpenAPI 3.1
          content: { application/yaml: { schema: { type: string } } }

  /v1/schedules:
    get:
      operationId: listSchedules
      summary: List what is pending
      description: >-
        In an order of the server's own, which is that of the due time within a partition. To find
        those with a key, the server has to read the records: a page looks at 10,000 records or
        64 MiB at most, and its cursor goes on from there.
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
        - { $ref: "#/components/parameters/limit" }
        - { $ref: "#/components/parameters/cursor" }
      responses:
        "200":
          description: >-
            One page. It may hold fewer records than asked for, or none, and yet have a cursor.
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
      summary: Count what is pending, by partition
      description: From counters, however much is pending; next_due from a look at the index.
      parameters:
        - { $ref: "#/components/parameters/topic" }
      responses:
        "200":
          description: The partitions in which something is pending or whose deliveries are paused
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
      summary: Count what is pending, by how soon it is due
      parameters:
        - { $ref: "#/components/parameters/topic" }
      responses:
        "200":
          description: >-
            Buckets from now on. The first is what is overdue. The soonest million is counted one by
            one; behind it, how the rest is spread over the buckets is estimated by the size of the
            index, and each bucket says how much of it is so.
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

  /v1/schedules/{topic}/{partition}/{position}:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
      - { $ref: "#/components/parameters/partitionInPath" }
      - { $ref: "#/components/parameters/positionInPath" }
    get:
      operationId: getSchedule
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
      summary: Make one pending record due at another time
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
      summary: Make one pending record due now
      responses:
        "200": { $ref: "#/components/responses/Order" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/schedules/cancel:
    post:
      operationId: cancelMany
      summary: Cancel the pending records of a topic that match, a page at a time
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
      summary: Make the pending records of a topic that match due at another time, a page at a time
      description: >-
        With in, the answer to the first page says the time; go on with it as due.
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

  /v1/topics/{topic}/pause:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: pauseTopic
      summary: Hold the deliveries of a topic back until it is resumed
      responses:
        "200": { $ref: "#/components/responses/Topic" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/topics/{topic}/resume:
    parameters:
      - { $ref: "#/components/parameters/topicInPath" }
    post:
      operationId: resumeTopic
      summary: Deliver again; what is overdue comes at once
      responses:
        "200": { $ref: "#/components/responses/Topic" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/clock:
    get:
      operationId: showClock
      summary: Show the server's clock, and whether deliveries wait because it has jumped ahead
      responses:
        "200": { $ref: "#/components/responses/Clock" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/clock/accept:
    post:
      operationId: acceptClock
      summary: Trust the clock as it is, so that what is due by it is delivered
      description: Of a clock that is trusted already nothing changes, and accepted_ms is absent.
      responses:
        "200": { $ref: "#/components/responses/Clock" }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster:
    get:
      operationId: showCluster
      summary: Show the brokers and replica groups of the cluster, and what is at risk
      description: As the broker sees it that is asked. It asks no other, so it answers when most are down.
      responses:
        "200":
          description: How the cluster stands
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Cluster" }
              example: { cluster: false }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/upgrade:
    post:
      operationId: upgradeCluster
      summary: Raise the feature level of the cluster to that of this version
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
              example: { from_feature_level: 2, feature_level: 3 }
        default: { $ref: "#/components/responses/Problem" }

  /v1/cluster/recover:
    post:
      operationId: recoverCluster
      summary: Plan or carry out the recovery of replica groups that have lost their quorum
      description: >-
        Without plan_id it returns the plan and changes nothing. With the id of that plan it carries
        the plan out. It is refused if a lost broker can be reached, or if another broker cannot. After
        a 503, ask for the plan again and carry that out. A broker serves this route also while it
        waits for a quorum.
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

  /v1/shares:
    get:
      operationId: listShares
      summary: List the share groups of all brokers that run
      responses:
        "200":
          description: The groups, by id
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
      summary: Show the members of a share group, and how far it is in each partition
      responses:
        "200":
          description: What is durable of the group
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
      summary: Change where a share group without members begins
      description: >-
        All from there on is delivered as if for the first time. A group that does not exist is made,
        if a topic is named.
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
          description: What was changed, which is durable, or what would be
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
      summary: Send the records of a share group's dead letters back, a step at a time
      description: >-
        They become new records of the partitions that they are from. The group remembers how far it
        is, so each request goes on where the last one has ended. Ask until left is 0, with the until
        of the first answer: without it, a record that dies again at once goes round for ever.
        Other share groups skip the records, unless all_groups is true.
      requestBody:
        required: true
        content:
          application/json:
            schema: { $ref: "#/components/schemas/Redrive" }
            examples:
              count: { value: { dry_run: true } }
              next: { value: { limit: 500, until: [1200, 34] } }
      responses:
        "200":
          description: What this step has done. It is durable.
          content:
            application/json:
              schema: { $ref: "#/components/schemas/Redriven" }
              example: { topic: dlq.mails, sent: 498, others: 2, lost: 0, left: 734, until: [1200, 34] }
        default: { $ref: "#/components/responses/Problem" }

components:
  parameters:
    groupInPath:
      name: group
      in: path
      required: true
      description: Percent-encoded, slashes too; the ids . and .. are %2E and %2E%2E
      schema: { type: string, minLength: 1 }
    topic: { name: topic, in: query, description: Of this topic, schema: { type: string } }
    partition:
      name: partition
      in: query
      description: Of this partition of the topic
      schema: { type: integer, minimum: 0 }
    key: { name: key, in: query, description: With this key, schema: { type: string } }
    key_base64:
      name: key_base64
      in: query
      description: With this key, which is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    id: { name: id, in: query, description: With this id, schema: { type: string, minLength: 1 } }
    id_base64:
      name: id_base64
      in: query
      description: With this id, which is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    id_prefix:
      name: id_prefix
      in: query
      description: With an id that begins so; not with id. Within a partition in the order of ids
      schema: { type: string, minLength: 1 }
    id_prefix_base64:
      name: id_prefix_base64
      in: query
      description: With an id that begins so, which is not UTF-8
      schema: { type: string, contentEncoding: base64 }
    due_from:
      name: due_from
      in: query
      description: Due then or later
      schema: { $ref: "#/components/schemas/Moment" }
    due_to:
      name: due_to
      in: query
      description: Due earlier
      schema: { $ref: "#/components/schemas/Moment" }
    limit:
      name: limit
      in: query
      description: Most records of a page
      schema: { type: integer, minimum: 1, maximum: 1000, default: 100 }
    cursor:
      name: cursor
      in: query
      description: What the page before said; the other parameters stay the same
      schema: { type: string }
    topicInPath: { name: topic, in: path, required: true, schema: { type: string } }
    partitionInPath:
      name: partition
      in: path
      required: true
      schema: { type: integer, minimum: 0 }
    positionInPath:
      name: position
      in: path
      required: true
      schema: { type: string, pattern: '^[0-9]+\.[0-9]+\.[0-9]+$' }

  responses:
    Problem:
      description: Nothing was done, unless progress or redriven says so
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
      description: Whether it was done. It is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Order" }
          examples:
            done: { value: { done: true, due_ms: 1795543200000 } }
            late: { value: { done: false, reason: no longer pending } }
    Many:
      description: What was done on this page of the records that match. It is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Many" }
          example: { matched: 500, done: 498, unchanged: 0, not_pending: 2, next_cursor: bzow }
    Topic:
      description: What is in force now. It is durable.
      content:
        application/json:
          schema: { $ref: "#/components/schemas/Topic" }
          example: { topic: orders, paused: true }

    Clock:
      description: What the server thinks of its clock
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

  schemas:
    Moment:
      description: >-
        Unix milliseconds, or a date and time with its offset, as RFC 3339 or as the usual languages
        print it
      oneOf:
        - { type: integer, minimum: 10000000000, maximum: 253402300799999 }
        - { type: string, minLength: 1 }
    Page:
      type: object
      required: [schedules]
      properties:
        schedules: { type: array, items: { $ref: "#/components/schemas/Schedule" } }
        next_cursor: { type: string, description: Absent on the last page }
    Schedule:
      type: object
      required: [topic, partition, position, state, due_ms, appended_ms, created_ms, bytes]
      properties:
        topic: { type: string }
        partition: { type: integer }
        position:
          type: string
          description: The name of this delivery, with topic and partition; never used twice
        state:
          type: string
          x-extensible-enum: [pending, delivering]
          description: A record that is being delivered cannot be steered any more
        due: { type: string, description: "RFC 3339 in UTC; absent beyond the year 9999" }
        due_ms: { type: integer }
        appended_ms: { type: integer, description: When the server accepted it }
        created_ms: { type: integer, description: The timestamp that its producer gave it }
        expire_ms: { type: integer, description: What cannot be delivered by then is dropped }
        id: { type: string }
        id_base64: { type: string, description: Instead of id where that is not UTF-8 }
        key: { type: string, description: Absent when it is null }
        key_base64: { type: string, description: Instead of key where that is not UTF-8 }
        recurrence:
          type: object
          properties:
            cron:
              type: string
              description: >-
                A cron expression, or an interval of days by the calendar of tz, such as
                "@every P1D from 2030-10-20T09:00:00"
            tz: { type: string }
            every_ms: { type: integer }
            count: { type: integer, description: Most deliveries }
            until_ms: { type: integer, description: No delivery after it }
        bytes: { type: integer, description: Of key and value }
        value: { type: string, description: "Absent in lists, and when it is null" }
        value_base64: { type: string, description: Instead of value where that is not UTF-8 }
        headers:
          type: array
          description: As sent; absent in lists
          items:
            type: object
            required: [name]
            properties:
              name: { type: string }
              value: { type: string }
              value_base64: { type: string }
    Counts:
      type: object
      required: [pending, partitions]
      properties:
        pending: { type: integer, description: In all partitions }
        partitions:
          type: array
          items:
            type: object
            required: [topic, partition, pending, paused]
            properties:
              topic: { type: string }
              partition: { type: integer }
              pending: { type: integer }
              next_due: { type: string, description: RFC 3339 in UTC }
              next_due_ms:
                type: integer
                description: When the first one is due whose delivery is not on its way
              paused: { type: boolean }
        more: { type: boolean, description: There are more partitions than an answer takes }
    Histogram:
      type: object
      required: [now_ms, pending, estimated, buckets]
      properties:
        now_ms: { type: integer, description: The server's time }
        pending: { type: integer, description: "In all; exact, and the sum of the buckets" }
        estimated: { type: integer, description: "Of them: not counted one by one" }
        buckets:
          type: array
          items:
            type: object
            required: [within_ms, pending, estimated]
            properties:
              within_ms:
                type: [integer, "null"]
                description: Due within this from now and not in a bucket before; null is the rest
              pending: { type: integer }
              estimated: { type: integer, description: "Of them: not counted, but estimated" }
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
      description: "1500 (milliseconds), 90s, 1h30m or PT15M from the server's time"
    Filter:
      type: object
      additionalProperties: false
      required: [topic]
      properties:
        topic: { type: string, minLength: 1 }
        partition: { type: integer, minimum: 0 }
        key: { type: string }
        key_base64: { type: string }
        id: { type: string, minLength: 1 }
        id_base64: { type: string }
        id_prefix: { type: string, minLength: 1 }
        id_prefix_base64: { type: string }
        due_from: { $ref: "#/components/schemas/Moment" }
        due_to: { $ref: "#/components/schemas/Moment" }
        limit: { type: integer, minimum: 1, maximum: 1000, default: 100 }
        cursor: { type: string }
    MoveMany:
      type: object
      additionalProperties: false
      required: [topic]
      oneOf:
        - { required: [due] }
        - { required: [in] }
      properties:
        topic: { type: string, minLength: 1 }
        partition: { type: integer, minimum: 0 }
        key: { type: string }
        key_base64: { type: string }
        id: { type: string, minLength: 1 }
        id_base64: { type: string }
        id_prefix: { type: string, minLength: 1 }
        id_prefix_base64: { type: string }
        due_from: { $ref: "#/components/schemas/Moment" }
        due_to: { $ref: "#/components/schemas/Moment" }
        limit: { type: integer, minimum: 1, maximum: 1000, default: 100 }
        cursor: { type: string }
        due: { $ref: "#/components/schemas/Moment" }
        in: { $ref: "#/components/schemas/Duration" }
    Order:
      type: object
      required: [done]
      properties:
        done: { type: boolean }
        reason: { type: string, description: "Why not, such as: delivered already" }
        due_ms: { type: integer, description: Of a move that was done }
    Many:
      type: object
      required: [matched, done, unchanged, not_pending]
      properties:
        matched: { type: integer, description: Records of this page }
        done: { type: integer, description: "Of them: changed" }
        unchanged: { type: integer, description: "Of them: already due at that time" }
        not_pending: { type: integer, description: "Of them: no longer pending when it was their turn" }
        due_ms: { type: integer, description: Of a move }
        next_cursor: { type: string, description: Send it with the same filter; absent on the last page }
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
        now_ms: { type: integer, description: The server's time of day }
        offset_ms:
          type: integer
          description: >-
            How far it is ahead of what it would be by the time that has passed; negative after it
            was set back
        held:
          type: boolean
          description: >-
            It has jumped ahead by more than max_jump_ms, or was far from the newest recorded time at
            a start; so all deliveries wait, and nothing is deleted for its age, until it is set right
            or accepted
        at_start: { type: boolean, description: It was found so at a start; absent if not }
        max_jump_ms: { type: integer, description: "--max-clock-jump; 0: it is always trusted" }
        accepted_ms: { type: integer, description: The jump that this order has accepted; negative for a clock that was behind }
    Cluster:
      type: object
      required: [cluster]
      properties:
        cluster: { type: boolean, description: "false: a single node, and the other fields are absent" }
        cluster_id: { type: string }
        asked: { type: integer, description: The broker whose view this is }
        controller: { type: integer, description: "The broker that leads the metadata; -1: none" }
        feature_level: { type: integer, description: What the cluster writes }
        partitions:
          type: object
          description: Counts, of which a partition may be in several
          required: [all, under_replicated, under_minimum, at_risk, offline, unwritable]
          properties:
            all: { type: integer }
            under_replicated: { type: integer, description: With a leader and a replica that is not in sync }
            under_minimum: { type: integer, description: That refuse acks=all for their min.insync.replicas }
            at_risk: { type: integer, description: That one more death stops }
            offline: { type: integer, description: Without a leader that has committed an entry }
            unwritable: { type: integer, description: That cannot take writes for any cause; see the groups' problems }
        brokers: { type: array, items: { $ref: "#/components/schemas/Broker" } }
        groups: { type: array, items: { $ref: "#/components/schemas/ReplicaGroup" } }
    Upgrade:
      type: object
      additionalProperties: false
      properties:
        lost: { $ref: "#/components/schemas/LostBrokers" }
    LostBrokers:
      type: array
      description: Brokers whose disks are gone for good. They are removed from the cluster
      items: { type: integer, minimum: 0 }
    Upgraded:
      type: object
      required: [from_feature_level, feature_level]
      properties:
        from_feature_level: { type: integer }
        feature_level: { type: integer }
    Recovery:
      type: object
      additionalProperties: false
      properties:
        lost: { $ref: "#/components/schemas/LostBrokers" }
        plan_id: { type: string, description: Confirms the plan with this id }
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
        survivors: { type: array, items: { type: integer } }
        from_feature_level: { type: integer }
        feature_level: { type: integer, description: After the recovery }
        may_lose: { type: boolean, description: Acknowledged records or metadata changes may be lost }
        empties_partitions: { type: boolean, description: Some partitions have no surviving replica }
        groups:
          type: array
          description: The replica groups that cannot go on by themselves
          items: { $ref: "#/components/schemas/GroupRecovery" }
    GroupRecovery:
      type: object
      required: [group, source, rebuilt, may_lose, partitions]
      properties:
        group: { type: integer, description: "0: the metadata" }
        source: { type: integer, description: "The broker whose replica it restarts from; -1: it restarts empty" }
        rebuilt: { type: array, description: Survivors that drop their replicas, items: { type: integer } }
        may_lose: { type: boolean }
        partitions:
          type: array
          items:
            type: object
            required: [topic, partition, end_offset, staging_end_offset, offline]
            properties:
              topic: { type: string }
              partition: { type: integer }
              end_offset: { type: integer, description: At the source }
              staging_end_offset: { type: integer, description: Of the log of scheduled records at the source }
              offline: { type: boolean, description: The replica at the source is corrupt }
              discarded_on:
                type: array
                description: Survivors that have records which the source lacks
                items: { type: integer }
    Broker:
      type: object
      required: [node, state, kafka_addr, peer_addr]
      properties:
        node: { type: integer }
        state:
          type: string
          description: One that is aside starts or stops, and takes no clients
          x-extensible-enum: [up, aside, disk_hangs, down]
        kafka_addr: { type: string }
        peer_addr: { type: string }
        rack: { type: string }
        clock_ahead_ms:
          type: integer
          description: Of the clock of the one that was asked, less the time that a message takes; absent if down
        feature_level: { type: integer, description: The highest that its program knows; absent if down }
    ReplicaGroup:
      type: object
      required: [group, state, leader, term, partitions, members]
      properties:
        group: { type: integer, description: "0: that of the metadata" }
        state:
          type: string
          description: The worst that is so
          x-extensible-enum: [ok, under_replicated, at_risk, unwritable, offline]
        leader: { type: integer, description: "-1: none" }
        term: { type: integer }
        partitions: { type: integer }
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
            partitions: { type: integer, description: How many are affected }
            what: { type: string, description: The cause in words }
            do: { type: string, description: The remedy }
        members:
          type: array
          items:
            type: object
            required: [node, in_sync, state, behind_marks]
            properties:
              node: { type: integer }
              in_sync: { type: boolean }
              state:
                type: string
                x-extensible-enum: [ok, behind, aside, disk_full, clock_off, copying, damaged, disk_hangs, down]
              behind_marks:
                type: integer
                description: Entries of the group's log that it lacks; 0 if it is in sync, or that is not known
    ShareList:
      type: object
      required: [groups]
      properties:
        groups:
          type: array
          items:
            type: object
            required: [state]
            properties:
              group: { type: string }
              group_base64: { type: string, description: Instead of group where that is not UTF-8 }
              state: { type: string, x-extensible-enum: [Empty, Stable] }
    Share:
      type: object
      required: [state, lag, members, partitions]
      properties:
        group: { type: string }
        group_base64: { type: string, description: Instead of group where that is not UTF-8 }
        state: { type: string, x-extensible-enum: [Empty, Stable] }
        dead_letter_topic: { type: string, description: Absent if it has none }
        lag: { type: integer, description: The sum of the partitions that have one }
        unknown_lag_partitions:
          type: integer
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
              topics: { type: array, items: { type: string }, description: That it subscribes to }
              partitions: { type: integer, description: How many it is assigned }
        partitions:
          type: array
          description: All partitions of the group's topics, by topic and number
          items:
            type: object
            required: [topic, partition, start, in_flight, ready, waiting, dead]
            properties:
              topic: { type: string }
              partition: { type: integer }
              start:
                type: integer
                description: >-
                  The first offset that is not done. Where no member has fetched yet, it is the offset at which the
                  group would start now, or -1 without a leader
              end: { type: integer, description: The offset of the next record; absent without a leader }
              lag: { type: integer, description: Offsets still to be worked on; absent without a leader }
              in_flight: { type: integer, description: Records that are with a member }
              ready: { type: integer, description: That come again as soon as a member asks }
              waiting: { type: integer, description: That wait for the time of their retry }
              dead: { type: integer, description: That wait for their dead letter to be written }
              undelivered: { type: integer, description: Offsets that no member has had yet; absent without a leader }
              accepted: { type: integer, description: Records that members have accepted }
              dead_lettered: { type: integer, description: Records whose dead letter was written }
              dropped: { type: integer, description: Records that were given up or deleted without a dead letter }
              skipped: { type: integer, description: "Offsets without a job for the group, such as transaction markers" }
              last_drop:
                type: object
                description: The record that was dropped last; absent if there is none
                required: [offset, reason, at_ms]
                properties:
                  offset: { type: integer }
                  reason: { type: string }
                  at_ms: { type: integer, description: Milliseconds since 1970 }
    Reset:
      type: object
      additionalProperties: false
      oneOf:
        - { required: [to] }
        - { required: [to_offset] }
        - { required: [to_time] }
      properties:
        topic: { type: string, minLength: 1, description: "Without it: all partitions in which the group has begun" }
        partition: { type: integer, minimum: 0 }
        to: { type: string, enum: [earliest, latest] }
        to_offset: { type: integer, minimum: 0, description: One that is not there becomes the nearest }
        to_time: { $ref: "#/components/schemas/Moment" }
        dry_run: { type: boolean, description: Change nothing }
    ShareMoves:
      type: object
      required: [moves]
      properties:
        moves:
          type: array
          items:
            type: object
            required: [topic, partition, from, to]
            properties:
              topic: { type: string }
              partition: { type: integer }
              from: { type: [integer, "null"], description: null where the group had not begun }
              to: { type: integer }
    Redrive:
      type: object
      additionalProperties: false
      properties:
        limit: { type: integer, minimum: 1, maximum: 10000, default: 100, description: Most letters of this group }
        until:
          type: array
          minItems: 1
          items: { type: integer, minimum: 0 }
          description: "Where to stop, by partition of the dead-letter topic; without it: at its end now"
        dry_run: { type: boolean, description: Only say what is left }
        all_groups: { type: boolean, default: false, description: Deliver the records to every share group of their topic }
    Redriven:
      type: object
      required: [topic, sent, others, lost, left, until]
      properties:
        topic: { type: string, description: That of the dead letters }
        sent: { type: integer, description: Records that are back in their partitions }
        others: { type: integer, description: Records that are no letters of this group }
        lost: { type: integer, description: Letters whose record or topic is gone }
        left: { type: integer, description: Offsets that are still to be looked at }
        until: { type: array, items: { type: integer }, description: Send it with the next step }
    Problem:
      description: Problem details of RFC 9457
      type: object
      required: [type, title, status, detail]
      properties:
        type:
          type: string
          description: Constant for a kind of problem; of one that you do not know, go by the status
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
            - urn:chronosdb:problem:unknown-group
            - urn:chronosdb:problem:has-members
            - urn:chronosdb:problem:refused
        title: { type: string }
        status: { type: integer }
        detail: { type: string, description: "A sentence: what, which, and what to do" }
        progress:
          description: What an order about many records had done; its cursor leads to the same page
          $ref: "#/components/schemas/Many"
        redriven:
          description: What a redrive had done
          $ref: "#/components/schemas/Redriven"
