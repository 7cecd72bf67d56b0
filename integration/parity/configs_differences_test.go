package parity

var configDifferences = []difference{
	{"the default of `errors.deadletterqueue.copy.record.enable`", []rewrite{
		{"group config errors.deadletterqueue.copy.record.enable", "default|delete", "false", "true"},
	}},
	{"an `errors.deadletterqueue.topic.name` that is invalid or lacks the server's prefix", []rewrite{
		{"group config errors.deadletterqueue.topic.name", `"([^d].*|delete.*)"`, "^STRING.*", "!INVALID_CONFIG"},
	}},
	{"the default of `segment.bytes`", []rewrite{
		{"topic config segment.bytes", "", "1073741824", "536870912"},
	}},
	{"the source of the default `min.insync.replicas`", []rewrite{
		{"topic config min.insync.replicas", "default|delete", "DYNAMIC_DEFAULT_BROKER", "DEFAULT"},
		{"topic config min.insync.replicas", "synonyms", ` .*\]`, "]"},
	}},
	{"`internal.segment.bytes` below 16 KiB", []rewrite{
		{"topic config internal.segment.bytes", `"(-?\d{1,4}|1500\d)"|".x2007.x20"`, "^INT.*", "!INVALID_CONFIG"},
	}},
	{"`confluent.*`, and the topic configs that Kafka 4.0 removed", []rewrite{
		{"topic config confluent.*", `".x2007.x20"`, "!INVALID_CONFIG", `STRING "07" from DYNAMIC_TOPIC_CONFIG`},
		{"topic config confluent.*", `".*"`, "!INVALID_CONFIG", "STRING as written from DYNAMIC_TOPIC_CONFIG"},
		{
			"topic config message.downconversion.enable", `"TRUE"`,
			"!INVALID_CONFIG", `BOOLEAN "true" from DYNAMIC_TOPIC_CONFIG`,
		},
		{
			"topic config message.downconversion.enable", `"false"`,
			"!INVALID_CONFIG", "BOOLEAN as written from DYNAMIC_TOPIC_CONFIG",
		},
		{
			"topic config message.format.version", `"0.50"`,
			"!INVALID_CONFIG", "STRING as written from DYNAMIC_TOPIC_CONFIG",
		},
		{
			"topic config message.timestamp.difference.max.ms", `".x2007.x20"`,
			"!INVALID_CONFIG", `LONG "7" from DYNAMIC_TOPIC_CONFIG`,
		},
		{
			"topic config message.timestamp.difference.max.ms", `"\d+"`,
			"!INVALID_CONFIG", "LONG as written from DYNAMIC_TOPIC_CONFIG",
		},
	}},
	{"`consumer.assignment.interval.ms`, `share.assignment.interval.ms`", []rewrite{
		{
			"group config (consumer|share).assignment.interval.ms", `"(15001|50000|60001|1048576|2147483647)"`,
			"!INVALID_CONFIG", "INT as written from GROUP_CONFIG",
		},
	}},
	{"`consumer.assignor.offload.enable`, `share.assignor.offload.enable`", []rewrite{
		{"group config .*.offload.enable", "default|delete", "absent", `BOOLEAN "true" from DEFAULT_CONFIG`},
		{"group config .*.offload.enable", "synonyms", "absent", "[]"},
		{"group config .*.offload.enable", `"TRUE"`, "as written", `"true"`},
	}},
	{"`share.auto.offset.reset` or `share.isolation.level` in upper case", []rewrite{
		{"group config share.auto.offset.reset", `"EARLIEST"`, "!INVALID_CONFIG", "STRING as written from GROUP_CONFIG"},
		{
			"group config share.isolation.level", `"READ_COMMITTED"`,
			"!INVALID_CONFIG", "STRING as written from GROUP_CONFIG",
		},
	}},
	{"the group configs `streams.*`", []rewrite{
		{"group config streams.*", "default|synonyms|delete", ".+", "absent"},
		{"group config streams.*(ms|replicas|tags)", `".*"|append`, ".+", "!INVALID_CONFIG"},
	}},
	{"the synonyms of a topic config", []rewrite{
		{"topic config flush.ms", "synonyms", `\[\]`, `[log.flush.scheduler.interval.ms="9223372036854775807"]`},
		{"topic config retention.ms", "synonyms", `\[\]`, `[log.retention.hours="168"]`},
		{"topic config segment.jitter.ms", "synonyms", `\[\]`, `[log.roll.jitter.hours="0"]`},
		{"topic config segment.ms", "synonyms", `\[\]`, `[log.roll.hours="168"]`},
	}},
	{"the synonyms of a group config that has no flag", []rewrite{
		{"group config (errors.*|(consumer|share).assignment.*|share.(auto|isolation|renew).*)", "synonyms", ".+", "[]"},
	}},
	{"the resource `CLIENT_METRICS`", []rewrite{
		{"other config resources", "CLIENT_METRICS", "describe ok", "describe !INVALID_REQUEST"},
	}},
	{"a log level in lower case", []rewrite{
		{"broker loggers", "lower-case", "^!INVALID_CONFIG", "ok"},
	}},
}
