package parity

var joinDifferences = []difference{
	{"a former member's heartbeat, if the group is gone or has become classic", []rewrite{
		{"joining a missing group", ".*-removed/.*", "^!GROUP_ID_NOT_FOUND", "!UNKNOWN_MEMBER_ID"},
		{
			"joining (a group with only offsets|an empty (classic|Streams|Connect) group)", "consumer-removed/.*",
			"^!GROUP_ID_NOT_FOUND", "!UNKNOWN_MEMBER_ID",
		},
		{
			"joining a .*(classic|Streams) group.*", "consumer-removed/(default|upgrade|full)",
			"^!GROUP_ID_NOT_FOUND", "!UNKNOWN_MEMBER_ID",
		},
	}},
	{"JoinGroup with a member ID that a consumer group does not know", []rewrite{
		{
			"joining a (consumer|static consumer|mixed) group.*", "classic-removed/(default|upgrade|downgrade|full)",
			"^[^,]+(, consumer(; founder ok)?).*", "!UNKNOWN_MEMBER_ID$1",
		},
	}},
	{"`group.protocol=consumer` in a classic group that is rebalancing", []rewrite{
		{
			"joining a classic group that awaits an assignment", "",
			"^ok, consumer.*", "!COORDINATOR_NOT_AVAILABLE, classic; founder ok",
		},
		{
			"joining a classic group that awaits a member", "",
			"^ok, consumer.*", "!COORDINATOR_NOT_AVAILABLE, classic; founder !REBALANCE_IN_PROGRESS",
		},
	}},
	{"`group.protocol=consumer` in a classic group whose assignments have user data", []rewrite{
		{
			"joining a classic group with sticky user data", "consumer(-static|-range)?/(default|upgrade)",
			"^!GROUP_ID_NOT_FOUND.*", "ok, consumer; founder !REBALANCE_IN_PROGRESS; then consumer",
		},
	}},
	{"a restarted static member of a full classic group", []rewrite{
		{
			"joining a static classic group", "classic-static/full",
			"^!GROUP_MAX_SIZE_REACHED.*", "ok, classic; founder !FENCED_INSTANCE_ID",
		},
	}},
	{"a newcomer that a full group refuses for a second reason too", []rewrite{
		{
			"joining a (Streams group|malformed classic group|classic group with sticky user data)", "consumer(-static|-range)?/full",
			"^!GROUP_ID_NOT_FOUND", "!GROUP_MAX_SIZE_REACHED",
		},
		{
			"joining a (consumer|static consumer|mixed) group.*", "classic-(malformed|connect|no-assignor)/full",
			"^!GROUP_MAX_SIZE_REACHED", "!INCONSISTENT_GROUP_PROTOCOL",
		},
		{
			"joining a (consumer|static consumer|mixed) group.*|joining a share group", ".*-removed/full",
			"^!GROUP_MAX_SIZE_REACHED", "!UNKNOWN_MEMBER_ID",
		},
	}},
	{"a refused JoinGroup for a new group", []rewrite{
		{"joining a missing group", "classic-no-assignor/.*", "classic$", "none"},
	}},
}
