package httpapi

import (
	_ "embed" // the description of the API
	"net/http"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// route is one endpoint of the API. A test checks that openapi.yaml has the same routes and
// parameters.
type route struct {
	method, path string
	query        []string // names of the allowed query parameters
	body         bool     // takes a JSON body
	mutates      bool     // changes state; see guard
	scans        bool     // scans many records, which is CPU-intensive
	class        class    // selects the limits
	quota        metering // required if it transfers records
	downloads    bool     // may wait for remote storage
	reveals      bool     // returns keys or values, so its reader is checked again, and audited
	monitors     bool     // shows only lag, and is also served at --metrics-addr
	early        bool     // is also served by a broker that still waits for a quorum
	document     document // static response that replaces handle
	check        check    // required
	handle       func(*call) (any, error)
}

// class is a kind of request that has its own limits.
type class int

const (
	operates class = iota // serves an operator
	produces              // stores records
	pulls                 // serves a worker
	copies                // carries the data of a backup
	restores              // describes a topic to restore
	logsIn                // starts or ends a session, and may wait for another broker or a provider
)

var classes = [...]struct {
	bodyBytesMax int64
	wait         time.Duration // in addition to requestTimeout
	// takesSlot makes a request count towards requestsMax. Producers, workers, backups and a slow
	// identity provider must not keep operators out, so they take no slots.
	takesSlot bool
	isAudited bool // the audit log records changes
}{
	operates: {bodyBytesMax: bodyBytesMax, takesSlot: true, isAudited: true},
	produces: {bodyBytesMax: recordsBodyBytesMax},
	pulls:    {bodyBytesMax: pullBodyBytesMax, wait: waitMax},
	copies:   {bodyBytesMax: restoreBodyBytesMax, isAudited: true},
	restores: {bodyBytesMax: restoreBodyBytesMax, takesSlot: true, isAudited: true},
	logsIn:   {bodyBytesMax: bodyBytesMax},
}

// isCommand reports whether the audit log records the route's requests as changes.
func (r route) isCommand() bool { return r.mutates && classes[r.class].isAudited }

const (
	schedulePath = "/v1/schedules/{topic}/{partition}/{position}"
	runsPath     = "/v1/queues/{topic}/runs"
	topicPath    = "/v1/topics/{topic}"
	sharePath    = sharesPrefix + "{group}"
	jobPath      = sharePath + "/jobs/{topic}/{partition}/{offset}"
)

// filterQuery lists the query parameters that select records.
var filterQuery = []string{
	"topic", "partition", "key", "key_base64", "id", "id_base64", "id_prefix", "id_prefix_base64",
	"due_from", "due_to", "recurring", "cursor",
}

var routes = []route{
	{method: "GET", path: "/v1/openapi.yaml", check: anyone, document: openAPISpec},
	{
		method: "GET", path: "/v1/schedules",
		query: append([]string{"order", "limit", "explain", "last_run"}, filterQuery...),
		scans: true, reveals: true, check: onQueriedTopics(acl.Read), handle: listSchedules,
		quota: fetched,
	},
	{
		method: "GET", path: "/v1/schedules/count", query: []string{"topic"},
		check: onQueriedTopics(acl.Describe), handle: countSchedules,
	},
	{
		method: "GET", path: "/v1/schedules/histogram", query: []string{"topic"}, scans: true,
		check: onQueriedTopics(acl.Describe), handle: histogramOfSchedules,
	},
	{
		method: "GET", path: "/v1/schedules/timeline", query: timelineQuery, scans: true,
		check: onQueriedTopics(acl.Describe), handle: timelineOfSchedules,
	},
	{
		method: "GET", path: "/v1/schedules/matches", query: filterQuery, scans: true,
		check: onQueriedTopics(acl.Read), handle: countMatches,
	},
	{
		method: "POST", path: "/v1/schedules/preview", body: true,
		check: onQueriedTopics(acl.Describe), handle: previewSchedule,
	},
	{
		method: "GET", path: EndedPath, query: []string{"topic", "id", "id_base64"}, scans: true,
		check: onQueriedTopics(acl.Read), handle: showEnded,
	},
	{
		method: "GET", path: "/v1/schedules/jobs", scans: true,
		query: []string{"topic", "partition", "id", "id_base64", "id_prefix", "id_prefix_base64"},
		check: onQueriedTopics(acl.Read), handle: countCancellableJobs, downloads: true,
	},
	{
		method: "GET", path: HistoryPath, query: []string{"topic", "id", "id_base64", "cursor"},
		reveals: true, scans: true, check: onQueriedTopics(acl.Read), handle: showHistory,
		quota: fetched, downloads: true,
	},
	{
		method: "GET", path: schedulePath, reveals: true,
		check: onTopic(acl.Read), handle: getSchedule, quota: fetched,
	},
	{
		method: "DELETE", path: schedulePath, mutates: true,
		check: onTopic(changesRecords...), handle: cancelSchedule,
	},
	{
		method: "POST", path: schedulePath + "/move", body: true, mutates: true,
		check: onTopic(changesRecords...), handle: ofBody(moveSchedule), quota: advanced,
	},
	{
		method: "POST", path: schedulePath + "/now", mutates: true,
		check: onTopic(changesRecords...), handle: deliverNow, quota: advanced,
	},
	{
		method: "POST", path: schedulePath + "/pause", mutates: true,
		check: onTopic(changesRecords...), handle: pauseRecord.byPosition,
	},
	{
		method: "POST", path: "/v1/schedules/pause", body: true, mutates: true,
		check: onRecordID, handle: pauseRecord.byID,
	},
	{
		method: "POST", path: schedulePath + "/resume", mutates: true,
		check: onTopic(changesRecords...), handle: resumeRecord.byPosition,
	},
	{
		method: "POST", path: "/v1/schedules/resume", body: true, mutates: true,
		check: onRecordID, handle: resumeRecord.byID,
	},
	{
		method: "POST", path: schedulePath + "/trigger", mutates: true,
		check: onTopic(changesRecords...), handle: triggerRun.byPosition, quota: produced,
	},
	{
		method: "POST", path: "/v1/schedules/trigger", body: true, mutates: true,
		check: onTriggeredID, handle: triggerRun.byID, quota: produced,
	},
	{
		method: "POST", path: "/v1/schedules/cancel", body: true, mutates: true,
		check: onBulkCancel, handle: cancelMany, downloads: true,
	},
	{
		method: "POST", path: "/v1/schedules/move", body: true, mutates: true,
		check: onBulkMove, handle: moveMany, quota: advanced,
	},
	{
		method: "GET", path: "/v1/topics", query: []string{"search", "internal", "limit", "cursor"},
		check: onQueriedTopics(acl.Describe), handle: viaAdmin(listTopics),
	},
	{
		method: "POST", path: "/v1/topics", body: true, mutates: true,
		check: onNewTopic, handle: viaAdmin(createTopic),
	},
	{
		method: "GET", path: topicPath, query: []string{"queues", "limit", "cursor"},
		check: onTopic(acl.Describe), handle: viaAdmin(describeTopic),
	},
	{
		method: "DELETE", path: topicPath, query: []string{"preview"}, mutates: true,
		check: onDeletedTopic, handle: viaAdmin(deleteTopic),
	},
	{
		method: "GET", path: topicPath + "/configs",
		check: onTopic(acl.DescribeConfigs), handle: viaAdmin(showConfigs),
	},
	{
		method: "POST", path: topicPath + "/configs", body: true, mutates: true,
		check: onTopic(acl.AlterConfigs), handle: viaAdmin(changeConfigs),
	},
	{
		method: "GET", path: topicPath + "/records", query: recordsQuery, reveals: true,
		check: onTopic(acl.Read), handle: viaAdmin(listRecords), quota: fetched, downloads: true,
	},
	{
		method: "GET", path: topicPath + "/records/{partition}/{offset}", reveals: true,
		check: onTopic(acl.Read), handle: viaAdmin(showRecord), quota: fetched, downloads: true,
	},
	{
		method: "POST", path: topicPath + "/records", body: true, mutates: true, class: produces,
		check: onTopic(acl.Write), handle: produceRecords, quota: produced,
	},
	{
		method: "POST", path: "/v1/queues/{topic}/records", body: true, mutates: true, class: produces,
		check: onTopic(acl.Write), handle: enqueueJobs, quota: produced,
	},
	{
		method: "POST", path: topicPath + "/pause", mutates: true,
		check: onTopic(acl.Alter), handle: pauseTopic,
	},
	{
		method: "POST", path: topicPath + "/resume", mutates: true,
		check: onTopic(acl.Alter), handle: resumeTopic,
	},
	{method: "GET", path: "/v1/clock", check: onCluster(acl.Describe), handle: showClock},
	{
		method: "POST", path: "/v1/clock/accept", mutates: true,
		check: onCluster(acl.Alter), handle: acceptClock,
	},
	{
		method: "POST", path: "/v1/clock/advance", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: advanceClock,
	},
	{
		method: "PUT", path: "/v1/advertised-addr", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: setAdvertisedAddr,
	},
	{
		method: "GET", path: "/v1/cluster", early: true,
		check: onCluster(acl.Describe), handle: showCluster,
	},
	{
		method: "POST", path: "/v1/cluster/upgrade", body: true, mutates: true, early: true,
		check: onCluster(acl.Alter), handle: ofBody(upgradeCluster),
	},
	{
		method: "POST", path: "/v1/cluster/recover", body: true, mutates: true, early: true,
		check: onCluster(acl.Alter), handle: ofBody(recoverCluster),
	},
	{
		method: "GET", path: "/v1/cluster/drain", query: []string{"broker"},
		check: onCluster(acl.Describe), handle: onBroker(showDrain),
	},
	{
		method: "POST", path: "/v1/cluster/drain", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(drainBroker)),
	},
	{
		method: "POST", path: "/v1/cluster/remove", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(removeBrokers)),
	},
	{
		method: "POST", path: "/v1/cluster/balance", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(balanceCluster)),
	},
	{
		method: "POST", path: "/v1/cluster/move", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(movePartitions)),
	},
	{
		method: "POST", path: "/v1/cluster/replicas", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(changeReplicas)),
	},
	{
		method: "POST", path: "/v1/cluster/cancel", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: onBroker(ofBody(cancelOperations)),
	},
	{
		method: "GET", path: "/v1/cluster/operations",
		check: onCluster(acl.Describe), handle: onBroker(listOperations),
	},
	{
		method: "POST", path: CutsPath, query: []string{mayLackParameter}, mutates: true,
		check: mayBackUp, handle: takeCut,
	},
	{method: "DELETE", path: cutPath, mutates: true, check: mayBackUp, handle: onCut(releaseCut)},
	{
		method: "POST", path: cutPath + "/renew", mutates: true,
		check: mayBackUp, handle: onCut(renewCut),
	},
	{
		method: "GET", path: cutPath + "/batches", query: batchesQuery, class: copies, reveals: true,
		check: mayBackUp, handle: onCut(readBatches), quota: backedUp,
	},
	{method: "GET", path: LastBackupPath, check: onCluster(acl.Describe), handle: showLastBackup},
	{
		method: "PUT", path: LastBackupPath, body: true, mutates: true,
		check: mayBackUp, handle: ofBody(recordBackup),
	},
	{
		method: "GET", path: "/v1/restore", query: []string{"as_of", "topic"}, scans: true,
		check: onCluster(acl.Describe), handle: showRestore,
	},
	{
		method: "POST", path: "/v1/restore/finish", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: ofBody(finishRestore),
	},
	{
		method: "GET", path: TopicRestoresPath,
		check: onCluster(acl.Describe), handle: listTopicRestores,
	},
	{
		method: "POST", path: TopicRestoresPath, body: true, mutates: true, class: restores,
		check: onCluster(acl.Alter), handle: beginTopicRestore,
	},
	{
		method: "DELETE", path: topicRestorePath, mutates: true,
		check: onRestoredTopic, handle: abortTopicRestore,
	},
	{
		method: "POST", path: topicRestorePath + "/batches", query: pieceQuery, body: true, mutates: true,
		class: copies, check: onRestoredTopic, handle: withBuffer(appendRestored), quota: backedUp,
	},
	{
		method: "POST", path: topicRestorePath + "/partitions", body: true, mutates: true,
		class: copies, check: onRestoredTopic, handle: withBuffer(ofBody(completeRestored)),
	},
	{
		method: "POST", path: topicRestorePath + "/groups", body: true, mutates: true,
		class: copies, check: onRestoredTopic, handle: withBuffer(ofBody(restorePosition)),
	},
	{
		method: "POST", path: topicRestorePath + "/publish", body: true, mutates: true,
		check: onRestoredTopic, handle: ofBody(publishTopic),
	},
	{method: "GET", path: "/v1/overview", check: onOverview, handle: showOverview},
	{method: "GET", path: "/v1/brokers", check: onCluster(acl.Describe), handle: listBrokers},
	{
		method: "POST", path: "/v1/queues", body: true, mutates: true,
		check: onNewQueue, handle: viaAdmin(createQueue),
	},
	{
		method: "POST", path: runsPath, body: true, mutates: true, class: produces,
		check: onTopic(acl.Write), handle: changeRuns, quota: produced,
	},
	{
		method: "GET", path: runsPath, query: runsQuery, scans: true, reveals: true,
		check: onTopic(acl.Read), handle: listRuns, quota: fetched,
	},
	{method: "GET", path: runsPath + "/count", check: onTopic(acl.Describe), handle: countRuns},
	{
		method: "POST", path: runsPath + "/wait", body: true, class: pulls, reveals: true,
		check: onTopic(acl.Read), handle: waitForRuns, quota: fetched,
	},
	{
		method: "GET", path: "/v1/queues/{topic}/run", query: []string{"id", "wait", "values"},
		class: pulls, reveals: true, check: onTopic(acl.Read), handle: showRun, quota: fetched,
	},
	{
		method: "POST", path: sharePath + "/commit", body: true, mutates: true, class: produces,
		check: onCommits, handle: commitRuns, quota: produced,
	},
	{method: "GET", path: "/v1/shares", query: sharesQuery, check: onListedGroups, handle: listShares},
	{
		method: "GET", path: sharePath, query: []string{"details"}, monitors: true,
		check: onGroup(acl.Describe), handle: describeShare,
	},
	{
		method: "POST", path: sharePath + "/reset", body: true, mutates: true,
		check: onGroup(acl.Read), handle: resetShare, downloads: true,
	},
	{
		method: "POST", path: sharePath + "/redrive", body: true, mutates: true,
		check: onGroup(acl.Read), handle: ofBody(redriveShare), quota: redriven, downloads: true,
	},
	{
		method: "GET", path: sharePath + "/jobs", query: jobsQuery, scans: true, reveals: true,
		check: onJobs, handle: listJobs, quota: fetched, downloads: true,
	},
	{
		method: "POST", path: sharePath + "/jobs/retry", body: true, mutates: true, scans: true,
		check: onGroup(acl.Read), handle: retryJobs, quota: redriven, downloads: true,
	},
	{
		method: "POST", path: sharePath + "/jobs/drop", body: true, mutates: true, scans: true,
		check: onGroup(acl.Read), handle: dropJobs, downloads: true,
	},
	{
		method: "GET", path: jobPath, query: jobQuery, scans: true, reveals: true,
		check: onJob(acl.Describe), handle: showJob, quota: fetched, downloads: true,
	},
	{
		method: "DELETE", path: jobPath, query: jobQuery, mutates: true,
		check: onJob(acl.Read), handle: dropJob, downloads: true,
	},
	{
		method: "POST", path: jobPath + "/retry", query: jobQuery, mutates: true,
		check: onJob(acl.Read), handle: retryJob, quota: produced, downloads: true,
	},
	{
		method: "POST", path: sharePath + "/receive", body: true, mutates: true, class: pulls,
		reveals: true, check: onGroup(acl.Read), handle: receiveJobs, quota: polled,
	},
	{
		method: "POST", path: sharePath + "/complete", body: true, mutates: true, class: pulls,
		check: onGroup(acl.Read), handle: completeJobs,
	},
	{
		method: "POST", path: sharePath + "/fail", body: true, mutates: true, class: pulls,
		check: onGroup(acl.Read), handle: failJobs,
	},
	{
		method: "POST", path: sharePath + "/extend", body: true, mutates: true, class: pulls,
		check: onGroup(acl.Read), handle: extendJobs,
	},
	{
		method: "POST", path: sharePath + "/defer", body: true, mutates: true, class: pulls,
		check: onGroup(acl.Read), handle: deferJobs,
	},
	{
		method: "POST", path: sharePath + "/pause", mutates: true,
		check: onGroup(acl.AlterConfigs), handle: pauseShare,
	},
	{
		method: "POST", path: sharePath + "/resume", mutates: true,
		check: onGroup(acl.AlterConfigs), handle: resumeShare,
	},
	{
		method: "GET", path: sharePath + "/limits",
		check: onGroup(acl.DescribeConfigs), handle: showShareLimits,
	},
	{
		method: "POST", path: sharePath + "/limits", body: true, mutates: true,
		check: onGroup(acl.AlterConfigs), handle: changeShareLimits,
	},
	{
		method: "GET", path: "/v1/groups", query: searchQuery,
		check: onListedGroups, handle: viaAdmin(listGroups),
	},
	{
		method: "GET", path: groupsPrefix + "{group}", query: pageQuery, monitors: true,
		check: onGroup(acl.Describe), handle: viaAdmin(describeGroup),
	},
	{
		method: "POST", path: groupsPrefix + "{group}/reset", body: true, mutates: true,
		check: onGroup(acl.Read), handle: viaAdmin(resetGroup), downloads: true,
	},
	{
		method: "GET", path: "/v1/users", query: searchQuery,
		check: onCluster(acl.Describe), handle: viaAdmin(listUsers),
	},
	{
		method: "POST", path: "/v1/users", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: viaAdmin(saveUser),
	},
	{
		method: "DELETE", path: usersPrefix + "{user}", mutates: true,
		check: onCluster(acl.Alter), handle: viaAdmin(deleteUser),
	},
	{
		method: "POST", path: OwnPasswordPath, body: true, mutates: true,
		check: withPassword, handle: viaAdmin(changeOwnPassword),
	},
	{
		method: "GET", path: "/v1/acls", query: searchQuery,
		check: onCluster(acl.Describe), handle: viaAdmin(listACLs),
	},
	{
		method: "POST", path: "/v1/acls", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: viaAdmin(createACLs),
	},
	{
		method: "POST", path: "/v1/acls/delete", body: true, mutates: true,
		check: onCluster(acl.Alter), handle: viaAdmin(deleteACLs),
	},
	{method: "GET", path: "/v1/session", early: true, check: anyone, handle: showSession},
	{
		method: "POST", path: "/v1/session", mutates: true, class: logsIn, early: true,
		check: anyone, handle: logIn,
	},
	{
		method: "DELETE", path: "/v1/session", mutates: true, class: logsIn, early: true,
		check: anyone, handle: logOut,
	},
	// These paths lie directly below /v1, because that directory becomes the path of their cookies.
	{
		method: "POST", path: "/v1/oidc-login", body: true, mutates: true, class: logsIn, early: true,
		check: anyone, handle: beginOIDC,
	},
	{
		method: "POST", path: "/v1/oidc-callback", body: true, mutates: true, class: logsIn, early: true,
		check: anyone, handle: finishOIDC,
	},
	{
		method: "GET", path: "/v1/acls/check", query: verdictQuery,
		check: onCluster(acl.Describe), handle: explainACLs,
	},
}

// document is a static YAML response.
type document []byte

//go:embed openapi.yaml
var openAPISpec document

func (d document) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/yaml")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(d) // The client detects a broken connection itself.
}
