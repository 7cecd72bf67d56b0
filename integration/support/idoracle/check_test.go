package idoracle

import (
	"slices"
	"strings"
	"testing"
)

// twins are two histories that begin alike. The oracle must reject one with a complaint, and accept the other.
type twins struct {
	name               string
	complaint          Complaint
	both, wrong, right string
}

// These are the beginnings of many histories.
const (
	x = "put x 1 2; job x 0; "
	y = "put y 20 21; job y 0; "
	// cron has three runs, at 10, 20 and 30, of which one has been delivered.
	cron = "alone; put c 1 2 every=10 count=3 content=1; job c.1 0 at=10; "
	// ended has had both its runs.
	ended = "alone; put c 1 2 every=10 count=2 content=1; job c.1 0 at=10; job c.2 0 at=20; ok c.1 11 g; ok c.2 21 g; "
	// timed has had its runs at 10 and 20, which is the last before its end time.
	timed = "alone; put c 1 2 every=10 until=25 content=1; job c.1 0 at=10; job c.2 0 at=20; ok c.1 11 g; ok c.2 21 g; "
)

var deliveries = []twins{
	{
		"a record is appended twice with one position", AppendedTwice, x + "dead x 3 g", "job x 0; ok x 5 gh",
		"ok x 4 h; job x 0 for=g; ok x 5 g",
	},
	{"a single record has two positions", AppendedTwice, x + "ok x 5 gh", "job x.2 0; ok x.2 6 gh", ""},
	{"nobody has sent a job", Invented, "job x 0; ok x 5 gh", "", "put x 1 2"},
	{"a job is missing from the topic", Invented, "put x 1 2", "ok x 5 gh", "job x 0; ok x 5 gh"},
	{"an aborted put is delivered", Invented, "put x 1 0 aborted", "job x 0; ok x 5 gh", ""},
	{"a job runs again after its completion", RunsAgain, x, "ok x 5 gh; ok x 9 g", "ok x 5 gh unconfirmed; ok x 9 g"},
	{
		"a completed job is redriven", RunsAgain, x + "ok x 5 h", "ok x 5 g; job x 0 for=g; ok x 30 g",
		"ok x 5 g done=20; job x 0 for=g; ok x 30 g",
	},
	{"a job runs early", Early, "put x 1 2 pending=50; job x 0", "ok x 49 gh", "ok x 50 gh"},
	{
		"a record is delivered early", Early, "put x 1 2", "job x 0 due=50 at=49; ok x 60 gh",
		"job x 0 due=50 at=50; ok x 60 gh",
	},
	{"a run starts before its time", Early, "put x 1 2; job x 0 at=50; ok x 48 gh", "skew 1", "skew 2"},
	{"a job starts after its deadline", Late, "put x 1 2 deadline=9; job x 0", "ok x 10 g", "ok x 8 g"},
	{
		"a redriven job starts after its deadline", Late, "put x 1 2 deadline=9; job x 0; dead x 3 g; job x 0 for=g",
		"ok x 10 g", "",
	},
	{"a job expires before its deadline", Lost, "job x 0", "put x 1 2 deadline=999", "put x 1 2 deadline=9"},
	{"a job is lost in one group", Lost, x, "ok x 5 g", "ok x 5 gh"},
	{"a retry is lost", Lost, x + "ok x 5 g; fail x 5 h", "", "ok x 9 h"},
	{"a record is lost", Lost, "", "put x 1 2", "put x 1 0"},
	{
		"a job that has used up its attempts is dropped", Lost, "alone;" + x + "fail x 5 g; fail x 6 g", "",
		"job x 0 for=g; ok x 200 g",
	},
	{"a rejected job is dropped", Lost, "alone;" + x, "dead x 5 g", "drop x 5 g"},
	{"a discarded job is redriven", RunsAgain, "alone;" + x + "job x 0 for=g; ok x 9 g", "drop x 5 g first", "dead x 5 g first"},
	{
		"a dead letter lacks its content", Altered, "alone;" + x + "dead x 5 g; job x 0 for=g; ok x 9 g", "letter 0 cut",
		"letter 0",
	},
	{
		"a job comes back without its content", Altered, "alone;" + x + "dead x 5 g", "job x 0 for=g cut; ok x 9 g",
		"job x 0 for=g; ok x 9 g",
	},
}

var cancellations = []twins{
	{"a cancelled job runs", NotWithdrawn, x + "ok x 12 g", "cancel - 10 11", "cancel - 10 13"},
	{"a cancelled job is retried", NotWithdrawn, x + "fail x 5 g; cancel - 10 11", "fail x 200 g", ""},
	{"a later job is dropped", Lost, "cancel - 10 11;" + y, "ok y 30 g", "ok y 30 gh"},
	{"the groups disagree about the order", Lost, "cancel - 10 25;" + y, "ok y 30 g", "ok y 30 gh"},
	{
		"a delivery orders an unanswered put", NotWithdrawn, "put x 1 0; job x 0; cancel - 10 11; ok x 12 gh",
		"fail x 5 g", "",
	},
	{
		"a cancellation overtakes in a sequence", Lost, "job y 0", "cancel - 20 21 stream=s; put y 20 21 stream=s",
		"put y 20 21 stream=s; cancel - 20 21 stream=s",
	},
	{
		"a put overtakes in a sequence", NotWithdrawn, "put y 20 21 stream=s; job y 0; ok y 30 gh",
		"cancel - 20 21 stream=s", "cancel - 20 21",
	},
	{
		"a later batch acknowledges", NotWithdrawn, x + "cancel - 10 0 stream=s; ok x 13 gh",
		"cancel - 11 12 stream=s id=b", "cancel - 11 12 id=b",
	},
	{
		"a replaced record is delivered", NotWithdrawn, "put x 1 2 pending=50;" + y + "ok y 30 gh",
		"job x 1; ok x 60 gh", "",
	},
	{
		"an overdue record is delivered after its replacement", NotWithdrawn, "put x 1 2 pending=9;" + y + "ok y 30 gh",
		"job x 1 at=22", "job x 1 at=20",
	},
	{"a unique queue replaces", Lost, "unique;" + x + y, "ok y 30 gh", "ok x 30 g; ok y 30 h"},
	{"an acknowledged prefix misses a job", NotWithdrawn, x + "ok x 200 g", "prefix - 10 11 id=", "prefix - 10 0 id="},

	{"unanswered, in one group", NotAtomic, x + "cancel - 10 0", "ok x 200 g", "ok x 200 gh"},
	{"unanswered, after the recovery", NotAtomic, x + "cancel - 10 0", "ok x 200 g", "ok x 50 g"},
	{
		"unanswered, in one partition", NotAtomic, "all-unique;" + x + "put y 3 4; job y 1; cancel - 10 0; ok x 200 gh", "",
		"ok y 200 gh",
	},
	{
		"an unanswered put replaces nothing", NotAtomic, x + "put y 20 0; job y 1; ok y 200 gh",
		"ok x 200 gh", "",
	},
	{"an aborted cancellation applies", NotAtomic, x + "cancel - 10 0 txn=t aborted", "", "ok x 20 gh"},
	{
		"half a commit", NotAtomic, x + "cancel - 10 0 txn=t; put y 10 0 txn=t id=b; job y 0; ok y 30 gh",
		"ok x 200 gh", "",
	},
	{
		"half a commit of cancellations", NotAtomic,
		x + "put y 1 2 id=b; job y 0; cancel - 10 0 txn=t; cancel - 10 0 txn=t id=b; ok x 200 gh", "", "ok y 200 gh",
	},
}

// These are the beginnings of histories in which y replaces x from 20 to 21.
const (
	replaced = "alone; steady;" + x + y + "ok y 30 g;"
	// spared has an attempt that runs from 15 to 24, and fails.
	spared = replaced + "fail x 15 g done=24;"
)

// replacements are about the rule that a single record ends every earlier job that is not running.
var replacements = []twins{
	{"a ready job is not replaced", NotWithdrawn, replaced, "ok x 30 g", ""},
	{"a retrying job is not replaced", NotWithdrawn, replaced + "fail x 5 g", "ok x 30 g", ""},
	{"a dead job is not replaced", NotWithdrawn, replaced + "dead x 5 g; fetch 19 22 g", "job x 0 for=g at=150; ok x 200 g", ""},
	{"a job is replaced in only one queue", NotWithdrawn, x + y + "ok y 30 gh", "ok x 30 h", ""},
	{"a running job loses its retry", Lost, spared, "", "ok x 30 g"},
	{"a running job loses its dead letter", Lost, replaced + "dead x 15 g done=24", "", "job x 0 for=g; ok x 200 g"},
	{
		"a running copy loses its retry", Lost, replaced + "dead x 5 g; job x 0 for=g; fail x 15 g done=24", "",
		"ok x 30 g",
	},
	{"a failover forgets that a job was spared", Lost, spared, "fault 22 23", "fault 17 18"},
	{
		"a job under one leader is not spared", Lost, "alone;" + x + y + "ok y 30 g; fail x 15 g done=24", "steady",
		"elected",
	},
	{"a job within its lock is not spared", Lost, replaced, "fail x 15 g done=24", "fail x 5 g done=24"},
	{"a job that began first is not spared", Lost, replaced, "fail x 19 g done=24", "fail x 20 g done=24"},
	{"a job that began later is spared", NotWithdrawn, replaced + "ok x 30 g", "fail x 22 g", "fail x 20 g"},
	{"a job that has failed is spared", NotWithdrawn, replaced + "ok x 30 g", "fail x 5 g", "fail x 5 g unconfirmed"},
	{
		"an earlier attempt spares a job", NotWithdrawn, replaced + "fail x 5 g unconfirmed; ok x 30 g", "fail x 17 g",
		"",
	},
	{"a job that no fetch has locked is spared", NotWithdrawn, replaced + "ok x 30 g", "fetch 18 19 g exact", "fetch 18 19 g"},
	{
		"a job that a steady leader has not handed out is spared", NotWithdrawn,
		replaced + "fetch 18 19 g exact; ok x 30 g", "fault 5 6", "fault 17 18",
	},
	{
		"a job in its backoff is spared", NotWithdrawn, replaced + "fail x 15 g; fetch 18 22 g; ok x 30 g", "backoff 9",
		"backoff 2",
	},
	{
		"a job is spared for one retry only", Lost, replaced + "fail x 5 g unconfirmed; fail x 30 g", "", "ok x 40 g",
	},
	{
		"a job is spared in another group", NotWithdrawn, "steady;" + x + y + "ok y 30 gh; fail x 15 g done=24",
		"ok x 30 gh", "ok x 30 g",
	},
	{
		"a second replacement misses a spared job", NotWithdrawn,
		"alone; steady;" + x + y + "fail x 15 g done=24; put z 26 27; job z 0; ok z 31 g",
		"ok x 30 g", "",
	},
	{
		"a second replacement ends a running job", Lost,
		"alone; steady;" + x + y + "fail x 15 g done=24; put z 22 23; job z 0; ok z 31 g", "", "ok x 30 g",
	},
	{
		"a cancellation spares a running job", NotWithdrawn, "alone; steady;" + x + "fail x 15 g done=24; cancel - 20 21",
		"ok x 30 g", "",
	},
	{
		"a cancellation misses a spared job", NotWithdrawn,
		"alone; steady;" + x + y + "fail x 15 g done=24; cancel - 26 27", "ok x 30 g", "",
	},
	{
		"a record is delivered when its partition returns", NotWithdrawn,
		"put x 1 2 pending=15; fault 10 40; job x 0 at=41; ok x 42 gh", "cancel - 20 21", "cancel - 20 0",
	},
}

// declarations are about the rule that a declaration adds or removes no past run.
var declarations = []twins{
	{
		"a start exceeds its count after an edit", TooManyRuns,
		ended + "put d 20 21 every=10 count=3; job d.1 0; ok d.1 40 g; put e 50 51 every=10 count=3",
		"job e.1 0; ok e.1 95 g", "",
	},
	{
		"a start repeats an ended series", TooManyRuns, ended + "put d 40 41 every=10 count=2 content=1",
		"job d.1 0; job d.2 0; ok d.1 70 g; ok d.2 70 g", "",
	},
	{
		"a start passes an end time", TooManyRuns,
		timed + "put d 40 41 every=10 until=25 content=1", "job d.1 0 due=10 at=40; ok d.1 41 g", "",
	},
	{
		"a cron vanishes when it is declared again", TooFewRuns,
		cron + "ok c.1 11 g; put d 12 13 every=10 count=3 content=1", "",
		"job c.2 0 at=20; job c.3 0 at=30; ok c.2 40 g; ok c.3 40 g",
	},
	{
		"a cron with an end time vanishes", TooFewRuns,
		"alone; put c 1 2 every=10 until=25; job c.1 0 at=10; ok c.1 11 g; put d 12 13 every=10 until=25", "",
		"job d.1 0 at=20; ok d.1 21 g",
	},
	{"a cron never starts", TooFewRuns, "alone; put c 1 2 every=10 count=1", "", "job c.1 0; ok c.1 11 g"},
	{
		"a replaced cron keeps delivering", NotWithdrawn, cron + "ok c.1 11 g; job c.2 0 at=20; ok c.2 21 g",
		"put z 12 13; job z 0; ok z 14 g", "put z 22 23; job z 0; ok z 24 g",
	},
	{
		"an edited cron keeps its old content", NotWithdrawn,
		cron + "job c.2 0 at=20; job c.3 0 at=30; ok c.1 40 g; ok c.2 40 g; ok c.3 40 g",
		"put d 12 13 every=10 count=3 content=2", "put d 12 13 every=10 count=3 content=1",
	},
	{
		"a cancelled cron keeps delivering", NotWithdrawn, cron + "cancel - 12 13", "job c.2 0 at=20",
		"job c.9 0 at=14 extra",
	},
	{
		"an edit drops a waiting run", Lost,
		cron + "put d 12 13 every=5 count=3; job d.1 0; job d.2 0; ok d.1 40 g; ok d.2 40 g", "",
		"ok c.1 40 g",
	},
	{
		"a new timetable drops a dead run", Lost,
		cron + "dead c.1 11 g; put d 12 13 every=5 count=2; job d.1 0; ok d.1 40 g", "",
		"job c.1 0 for=g; ok c.1 200 g",
	},
	{
		"a single record spares the runs that it replaces", NotWithdrawn, cron + y + "ok y 30 g",
		"ok c.1 30 g", "",
	},
	{
		"an edit begins the count again", TooManyRuns,
		cron + "ok c.1 11 g; put d 12 13 every=5 count=3; job d.1 0; job d.2 0; ok d.1 40 g; ok d.2 40 g",
		"job d.3 0; ok d.3 40 g", "job d.3 0 extra; ok d.3 40 g",
	},
	{
		"an edit repeats a run", TooManyRuns, cron + "ok c.1 11 g; put d 9 13 every=10 count=3 key=k; job d.2 1 at=30; ok d.2 40 g",
		"job d.1 1 due=10 at=12; ok d.1 40 g", "job d.1 1 at=20; ok d.1 40 g",
	},
	{
		"a higher count is ignored", TooFewRuns, cron + "ok c.1 11 g; put d 12 13 every=10 count=4; job d.1 0; " +
			"job d.2 0; ok d.1 40 g; ok d.2 40 g", "", "job d.3 0; ok d.3 50 g",
	},
	{
		"a start repeats a series that has had its count", TooManyRuns, ended + "put d 40 41 every=10 count=2 content=1",
		"job d.1 0 at=50; ok d.1 51 g", "",
	},
	{
		"an edit revives a series that has had its count", TooManyRuns, ended + "put d 40 41 every=5 count=2 content=2",
		"job d.1 0 at=50; ok d.1 51 g", "",
	},
	{
		"a start repeats a series after its end time", TooManyRuns, timed + "put d 40 41 every=10 until=25 content=1",
		"job d.1 0 due=10 at=40; ok d.1 41 g", "",
	},
	{
		"an edit revives a series after its end time", TooManyRuns, timed + "put d 40 41 every=5 until=25",
		"job d.1 0 due=10 at=40; ok d.1 41 g", "",
	},
	{"a run is due after the end time", TooManyRuns, timed, "job c.3 0 at=30; ok c.3 31 g", ""},
	{
		"no series begins after a cancellation", TooFewRuns, ended + "cancel - 30 31; put d 40 41 every=10 count=2", "",
		"job d.1 0; job d.2 0; ok d.1 70 g; ok d.2 70 g",
	},
	{
		"another timetable with a lower count begins a series", TooManyRuns, ended + "put d 40 41 every=5 count=1",
		"job d.1 0; ok d.1 70 g", "",
	},
	{
		"another timetable with a higher count begins a series", TooManyRuns,
		ended + "put d 40 41 every=5 count=3; job d.1 0; ok d.1 70 g", "job d.2 0; job d.3 0; ok d.2 70 g; ok d.3 70 g", "",
	},
	{
		"a higher count does not go on after the end", TooFewRuns, ended + "put d 40 41 every=10 count=3", "",
		"job d.1 0; ok d.1 70 g",
	},
	{
		"a lower count is ignored", TooManyRuns, cron + "ok c.1 11 g; put d 12 13 every=10 count=2; job d.1 0; ok d.1 40 g",
		"job d.2 0; ok d.2 40 g", "",
	},
	{
		"a delay revives an ended series", TooManyRuns, ended + "put d 40 41 every=10 count=2 delay=5",
		"job d.1 0 at=50; ok d.1 51 g", "",
	},
	{
		"a delay moves the next run", Shifted, cron + "put d 12 13 every=10 count=3 delay=5; ok c.1 11 g",
		"job d.1 0 at=17; job d.2 0 at=27; ok d.1 40 g; ok d.2 40 g",
		"job d.1 0 at=20; job d.2 0 at=30; ok d.1 40 g; ok d.2 40 g",
	},
	{
		"a new series ignores its delay", Early, "alone; put c 1 2 every=10 count=1 delay=20",
		"job c.1 0 at=11; ok c.1 30 g", "job c.1 0 at=22; ok c.1 30 g",
	},
	{
		"a new first time revives an ended series", TooManyRuns, ended + "put d 40 41 every=10 count=2 first=45",
		"job d.1 0 at=45; ok d.1 51 g", "",
	},
	{
		"a new first time begins the count again", TooManyRuns, cron + "put d 12 13 every=10 count=3 first=15; " +
			"job d.1 0 at=15; job d.2 0 at=25; ok c.1 40 g; ok d.1 40 g; ok d.2 40 g", "job d.3 0 at=35; ok d.3 40 g", "",
	},
	{
		"an edit without a key moves a series", Moved,
		cron + "job d.1 1 at=20; job d.2 1 at=30; ok c.1 40 g; ok d.1 40 g; ok d.2 40 g", "put d 12 13 every=10 count=3",
		"put d 12 13 every=10 count=3 key=k",
	},
}

// identities are about the rule that a job keeps its ID, its policy and its queue, and holds its ID only while it
// can still start.
var identities = []twins{
	{
		"a job runs beside one that is past its deadline", Overlaps,
		"alone; unique; put x 1 2 deadline=16; job x 0;" + y + "ok x 15 g done=24", "ok y 22 g", "ok y 25 g",
	},
	{
		"a redriven job swallows the next one", Lost,
		"alone; unique;" + x + "dead x 5 g; job x 0 for=g; ok x 30 g;" + y, "", "ok y 40 g",
	},
	{
		"a unique queue runs two jobs with one ID at once", Overlaps, "alone;" + x + y + "ok x 19 g done=25; ok y 22 g",
		"unique", "",
	},
	{
		"a unique queue runs a job during another's backoff", Overlaps,
		"alone; unique;" + x + y + "fail x 5 g; ok x 30 g", "ok y 22 g", "",
	},
	{
		"a unique queue runs two jobs without a cancellation", Overlaps,
		"alone; unique;" + x + y + "ok x 15 g done=24; ok y 22 g", "", "cancel - 17 18",
	},
	{
		"a redriven job runs beside a new one", Overlaps,
		"alone; unique;" + x + "dead x 5 g;" + y + "job x 0 for=g; ok y 22 g done=25", "ok x 23 g", "ok x 26 g",
	},
	{
		"a redriven job is dropped as a duplicate", Lost, "alone; unique; put y 1 2; job y 0; ok y 5 g unconfirmed;" +
			"put x 7 8; job x 0; dead x 9 g; job x 0 for=g", "", "ok x 30 g",
	},
	{
		"runs that should wait overlap", Overlaps, "alone; put c 1 2 every=10 count=2 overlap=wait; job c.1 0; job c.2 0;" +
			"ok c.1 30 g done=35", "ok c.2 31 g", "ok c.2 36 g",
	},
	{
		"redriven runs overlap", Overlaps, "alone; put c 1 2 every=10 count=2 overlap=wait; job c.1 0; job c.2 0;" +
			"dead c.1 21 g; dead c.2 22 g; job c.1 0 for=g; job c.2 0 for=g; ok c.1 30 g done=35", "ok c.2 31 g",
		"ok c.2 36 g",
	},
	{
		"a run that should be skipped overlaps", Overlaps,
		"alone; put c 1 2 every=10 count=2 overlap=skip; job c.1 0 at=10; job c.2 0 at=20; ok c.1 19 g done=25",
		"ok c.2 21 g", "",
	},
	{
		"a run is skipped without an overlap", Lost,
		"alone; put c 1 2 every=10 count=2 overlap=skip; job c.1 0 at=10; job c.2 0 at=20", "ok c.1 11 g", "ok c.1 21 g",
	},
	{
		"a run that should wait is skipped", Lost, "alone; job c.1 0 at=10; job c.2 0 at=20; ok c.1 21 g",
		"put c 1 2 every=10 count=2 overlap=wait", "put c 1 2 every=10 count=2 overlap=skip",
	},
	{
		"a redriven job loses its ID", LostIdentity, "alone;" + x + "dead x 5 g", "job x 0 for=g id=b; ok x 9 g",
		"job x 0 for=g; ok x 9 g",
	},
	{
		"a redriven job goes to another queue", LostIdentity, x + "dead x 5 g; job x 0 for=g; ok x 9 g", "ok x 9 h",
		"ok x 9 h first",
	},
	{
		"a cancelled job is redriven", NotWithdrawn, "alone;" + x + "dead x 5 g; cancel - 10 11",
		"job x 0 for=g; ok x 200 g", "",
	},
	{
		"an expired job swallows the next one", Lost, "alone; unique; job x 0;" + y, "put x 1 2 deadline=15",
		"put x 1 2 deadline=25",
	},
	{"a finished job swallows the next one", Lost, "alone; unique;" + x + y, "ok x 5 g", "ok x 25 g"},
	{
		"a dead job swallows the next one", Lost, "alone; unique;" + x, "dead x 5 g;" + y + "job x 0 for=g; ok x 30 g",
		"fail x 5 g;" + y + "ok x 30 g",
	},
	{"a cancelled job swallows the next one", Lost, "alone; unique;" + x + "cancel - 10 11;" + y, "", "ok y 30 g"},
	{
		"a duplicate swallows the next one", Lost, "alone; unique;" + x + "put z 3 4; job z 0; ok x 5 g;" + y, "",
		"ok y 30 g",
	},
	{
		"a job in another partition swallows the next one", Lost, "alone; unique; put x 1 2",
		"job x 1;" + y + "ok x 30 g", "job x 0;" + y + "ok x 30 g",
	},
}

// accidents are about the rule that no accident decides an outcome.
var accidents = []twins{
	{
		"a record replaces one that is due at once", Lost, "put x 1 9 now; put y 2 3 pending=5; job y 0; ok y 9 gh",
		"", "skew 1",
	},
	{
		"a record that is due at once is replaced without a pause", Lost, "put x 1 2 now;" + y + "ok y 30 gh", "",
		"pauses",
	},
	{
		"the immediate jobs of a batch replace each other", Lost,
		"skew 1; put x 1 2 now stream=s; put y 1 2 now stream=s",
		"job y 0; ok y 5 gh", "job x 0; job y 0; ok y 5 gh",
	},
	{
		"the immediate jobs of a transaction replace each other", Lost, "job y 0; ok y 5 gh",
		"put x 1 2 now txn=t stream=s; put y 1 2 now txn=t stream=s",
		"put x 1 2 txn=t stream=s; put y 1 2 now txn=t stream=s",
	},
	{
		"a duplicate is delivered", DuplicateTaken, "put x 1 2 message=m; job x 0; ok x 5 gh; put y 20 21 message=m",
		"job y 0; ok y 30 gh", "",
	},
	{
		"a duplicate replaces its original", Lost, "put x 1 2 pending=50 message=m; put y 20 21 message=m", "",
		"job x 0; ok x 60 gh",
	},
	{
		"a resend is dropped without an original", Lost, "put x 1 0 message=m aborted; put y 20 21 message=m", "",
		"job y 0; ok y 30 gh",
	},
	{
		"a duplicate cancellation drops a later job", Lost, "cancel - 10 11 message=m;" + y, "cancel - 30 31 message=m",
		"cancel - 30 31",
	},
	{
		"a job between a cancellation and its duplicate is lost", Lost, "cancel - 10 11 message=m;" + y +
			"cancel - 30 31 message=m", "", "ok y 40 gh",
	},
	{
		"a duplicate is acknowledged before its original applies", NotWithdrawn,
		x + "cancel - 10 0 message=m; cancel - 20 21 message=m", "ok x 22 g", "ok x 19 g",
	},
	{"a cancelled job runs after the acknowledgement", NotWithdrawn, x + "cancel - 10 11", "ok x 12 g", ""},
	{
		"a cancelled record is delivered after the acknowledgement", NotWithdrawn, "put x 1 2 pending=50; cancel - 10 11",
		"job x 0; ok x 60 gh", "",
	},
}

// done has a job that g has completed, long before any fault.
const done = "steady;" + x + "ok x 5 g;"

// replays are about the rule that a reset or a later group replays every job that was not ended before it completed.
var replays = []twins{
	{"a first queue runs a cancelled job", NotWithdrawn, "first 30 31;" + x + "cancel - 10 11", "ok x 40 h", ""},
	{"a first queue runs a replaced job", NotWithdrawn, "first 30 31;" + x + y + "ok y 40 h", "ok x 40 h", ""},
	{"a first queue skips a job", Lost, "first 30 31; cancel - 10 11;" + y, "", "ok y 40 h"},
	{"a later queue runs a cancelled job", NotWithdrawn, "later 30 31;" + x + "cancel - 10 11", "ok x 40 h", ""},
	{"a later queue runs a replaced job", NotWithdrawn, "later 30 31;" + x + y + "ok y 40 gh", "ok x 40 h", ""},
	{
		"a reset runs a dead job that was cancelled", NotWithdrawn, "reset 30 31;" + x + "cancel - 10 11; ok x 40 h",
		"dead x 5 g", "ok x 5 g unconfirmed",
	},
	{
		"a fault revives a cancelled job", NotWithdrawn, "reset 30 31;" + x + "cancel - 10 11; fault 11 12", "ok x 40 h",
		"",
	},
	{
		"a job that is cancelled during a reset runs", NotWithdrawn, "reset 30 31;" + x + "cancel - 29 32; ok x 40 h", "",
		"ok x 5 g",
	},
	{"a reset skips a completed job that was cancelled", Lost, "reset 30 31;" + done + "cancel - 10 11", "", "ok x 40 h"},
	{"a later queue skips a completed job that was replaced", Lost, "later 30 31;" + done + y + "ok y 40 gh", "", "ok x 40 h"},
	{"a completion is forgotten", Lost, "reset 30 31;" + done + "cancel - 10 11", "fault 12 13", "fault 7 8"},
	{
		"a completion before a cancellation does not count", Lost, "reset 30 31; steady;" + x + "cancel - 10 11",
		"ok x 5 g done=9", "ok x 5 g done=12",
	},
	{
		"a later queue skips a spared job that has completed", Lost,
		"later 30 31; steady;" + x + y + "ok y 40 gh; fail x 15 g done=24", "ok x 26 g", "ok x 50 g",
	},
	{
		"a later queue runs a spared job that has not completed", NotWithdrawn,
		"later 30 31; steady;" + x + y + "ok y 40 gh; fail x 15 g done=24; ok x 40 h", "ok x 50 g", "ok x 26 g",
	},
	{
		"a cancelled job swallows its successor in a replay", Lost,
		"reset 30 31; all-unique;" + x + "cancel - 10 11;" + y, "", "ok y 40 h",
	},
	{
		"a reset replaces a job of a unique queue", Lost, "reset 30 31; all-unique;" + x + y + "ok y 40 h", "",
		"ok x 35 h",
	},
	{
		"a duplicate cancellation reaches a replay", Lost,
		"reset 30 31;" + done + "cancel - 10 11 message=m; cancel - 40 41 message=m", "", "ok x 50 h",
	},
	{
		"a duplicate cancellation before a reset reaches its replay", Lost,
		"reset 30 31;" + done + "cancel - 10 11 message=m; cancel - 20 21 message=m", "", "ok x 50 h",
	},
	{
		"a duplicate cancellation drops the replay of a later job", Lost,
		"reset 30 31; cancel - 10 11 message=m;" + y + "ok y 25 g; cancel - 40 41 message=m", "", "ok y 50 h",
	},
	{"a reset skips a completed job", Lost, "reset 30 31;" + x + "ok x 5 g", "", "ok x 40 h"},
	{
		"a replay ignores a later cancellation", NotWithdrawn, "reset 30 31;" + x + "ok x 5 g; ok x 50 h",
		"cancel - 40 41", "cancel - 30 41",
	},
	{
		"a later queue revives a job of the first", NotWithdrawn, "later 30 31;" + x + "cancel - 10 11", "ok x 40 g",
		"",
	},
	{
		"a replay runs one record twice", RunsAgain, "reset 30 31;" + x + "dead x 5 g; job x 0 for=g; ok x 40 h first",
		"ok x 41 h first", "ok x 41 h",
	},
}

var orders = []twins{
	{
		"a job overtakes its key's first", OutOfOrder, "alone; put x 1 2; job x 0 key=k; put y 3 4 id=b; job y 0 key=k;" +
			"ok y 5 g; ok x 6 g", "ordered", "",
	},
	{
		"two jobs of a key run at once", OutOfOrder, "alone; ordered; put x 1 2; job x 0 key=k; put y 3 4 id=b;" +
			"ok x 5 g done=9", "job y 0 key=k; ok y 6 g", "job y 0 key=l; ok y 6 g",
	},
	{
		"a job runs before its predecessor's lock has expired", OutOfOrder, "alone; ordered; put x 1 2; job x 0 key=k;" +
			"put y 3 4 id=b; job y 0 key=k; ok x 5 g done=30", "ok y 14 g", "ok y 16 g",
	},
	{
		"a job runs during its predecessor's backoff", OutOfOrder, "alone; ordered; put x 1 2; job x 0 key=k;" +
			"put y 3 4 id=b; job y 0 key=k; ok y 6 g", "fail x 5 g; ok x 9 g", "dead x 5 g; job x 0 key=k for=g; ok x 9 g",
	},
	{
		"a record overtakes in its producer's sequence", OutOfOrder, "put x 1 2 now stream=s; put y 1 2 now stream=s id=b",
		"job y 0; job x 0; ok x 5 gh; ok y 5 gh", "job x 0; job y 0; ok x 5 gh; ok y 5 gh",
	},
	{
		"a plain record overtakes in a transaction", OutOfOrder, "alone; put x 1 2 now txn=t stream=s;" +
			"put y 1 2 plain txn=t stream=s id=b; job y 0; job x 0; ok y 5 g; ok x 6 g", "ordered", "",
	},
	{
		"a plain record overtakes in a pause", OutOfOrder, "alone; ordered; pauses; put x 1 3 now; job y 0 key=k id=;" +
			"job x 0 key=k; ok y 5 g; ok x 6 g", "put y 4 5 plain id=b", "put y 2 5 plain id=b",
	},
}

func TestWrongHistories(t *testing.T) {
	all := slices.Concat(deliveries, cancellations, replacements, declarations, identities, accidents, replays, orders)
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			wantComplaints(t, c.both+";"+c.wrong, c.complaint)
			wantComplaints(t, c.both+";"+c.right)
		})
	}
}

func wantComplaints(t *testing.T, history string, want ...Complaint) {
	t.Helper()
	h := parse(history)
	r := Check(h)
	var got []Complaint
	for _, v := range r.Violations {
		got = append(got, v.Complaint)
	}
	if !slices.Equal(got, want) || r.Undecided != 0 {
		t.Errorf("%s\ngot %+v, want %q\n%s", history, r, want, h.Describe("a"))
	}
}

func TestTooManyOrdersAreUndecided(t *testing.T) {
	h := parse(strings.Repeat("cancel - 1 2;", 12) + "put x 3 4")
	if r := Check(h); r.Undecided != 1 || len(r.Violations) != 0 {
		t.Errorf("got %+v", r)
	}
}
