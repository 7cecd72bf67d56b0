package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// teamCommands create the team of the manual.
const teamCommands = "chronos user create billing --write 'billing.*' --read 'billing.*' --group 'billing.*' " +
	`--save-password billing.password
chronos acl create billing all 'topic:billing.*' 'topic:dlq.billing.*' 'group:billing.*'
chronos acl create billing all topic:billing.private --deny
`

func TestManualCreatesTheTestedTeam(t *testing.T) {
	page, err := os.ReadFile("../docs/security/access.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile(`(?m)^chronos .*create billing .*\n`).FindAllString(string(page), -1)
	if got := strings.Join(shown, ""); got != teamCommands {
		t.Errorf("copy the page's commands to teamCommands:\n%s", got)
	}
}

// teams is a secure node whose users have the ACLs of the team in the manual.
type teams struct {
	testing.TB
	server   *harness.Server
	security *harness.Security
	client   *http.Client
	dir      string
}

func startTeams(tb testing.TB, names ...string) teams {
	x := teams{TB: tb, security: harness.NewSecurity(tb), dir: tb.TempDir()}
	x.server = x.security.Start()
	x.client = &http.Client{
		Timeout: testenv.Patience, Transport: &http.Transport{TLSClientConfig: x.security.TLS(), MaxIdleConnsPerHost: 256},
	}
	tb.Cleanup(x.client.CloseIdleConnections)
	password := "--password-file " + x.security.PasswordFile
	for _, name := range append([]string{"admin"}, names...) {
		x.run("", fmt.Sprintf("profile set %s --user %[1]s --bootstrap %s --ca %s %s", name, x.server.Addr(),
			x.security.CAFile, password))
		own := strings.NewReplacer("--save-password billing.password", password, "billing", name, "'", "", "chronos ", "")
		for line := range strings.Lines(teamCommands) {
			if name != "admin" {
				x.run("admin", own.Replace(line))
			}
		}
	}
	return x
}

func (x teams) must(err error) {
	x.Helper()
	if err != nil {
		x.Fatal(err)
	}
}

func (x teams) command(user, line string) *exec.Cmd {
	binary, err := harness.Binary()
	x.must(err)
	if user != "" {
		line += " --profile " + user
	}
	cmd := exec.CommandContext(x.Context(), binary, strings.Fields(line)...)
	cmd.Dir, cmd.Env = x.dir, []string{"XDG_CONFIG_HOME=" + x.dir, "HOME=" + x.dir}
	cmd.Env = append(cmd.Env, "CHRONOS_MUTANT="+os.Getenv("CHRONOS_MUTANT")) // See package mutants.
	return cmd
}

func (x teams) run(user, line string) string {
	x.Helper()
	out, err := x.command(user, line).CombinedOutput()
	if err != nil {
		x.Fatalf("chronos %s: %v\n%s", line, err, out)
	}
	return string(out)
}

// send returns the status and the body of a response. It never repeats a request.
func (x teams) send(user, line string) string {
	words := append(strings.SplitN(line, " ", 3), "")
	r, _ := http.NewRequestWithContext(x.Context(), words[0], "https://"+x.server.HTTPAddr()+words[1],
		strings.NewReader(words[2]))
	r.Header.Set("Content-Type", "application/json")
	r.SetBasicAuth(user, harness.AdminPassword)
	got, err := x.client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer got.Body.Close()
	body, _ := io.ReadAll(got.Body)
	return fmt.Sprint(got.StatusCode, " ", string(body))
}

func (x teams) expect(user, line string, status int, text string) (body string) {
	x.Helper()
	body, ok := strings.CutPrefix(x.send(user, line), fmt.Sprint(status, " "))
	if !ok || !strings.Contains(body, text) {
		x.Fatalf("%.99s as %s: want %d and %s in %.999s", line, user, status, text, body)
	}
	return body
}

func (x teams) await(get func() string, texts ...string) {
	x.Helper()
	x.must(harness.Eventually(testenv.Patience, func() error {
		for line := range strings.Lines(get()) {
			if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) }) {
				return nil
			}
		}
		return fmt.Errorf("no line has %q", texts)
	}))
}

func (x teams) awaitPolls(user string, polls int) {
	x.Helper()
	x.await(func() string { return x.send("admin", "GET /metrics") },
		fmt.Sprintf("chronos_user_usage{principal=\"User:%s\",quota=\"max_share_sessions\"} %d\n", user, polls))
}

func (x teams) receive(user, queue string) []httpapi.ReceivedJob {
	x.Helper()
	var got httpapi.Received
	body := x.expect(user, "POST /v1/shares/"+queue+`/receive {"max":99,"wait":"30s"}`, 200, "receipt")
	x.must(json.Unmarshal([]byte(body), &got))
	return got.Jobs
}

func TestTeamsOverHTTP(t *testing.T) {
	harness.Parallel(t)
	x := startTeams(t, "billing", "small", "slow", "leaked", "shop")
	for name, test := range map[string]func(teams){
		"manual": teams.testManual, "refusals": teams.testRefusedQueues, "fetch quota": teams.testFetchQuota,
		"deleted user": teams.testDeletedUser, "throttled": teams.testThrottled, "audit": teams.testAudit,
	} {
		t.Run(name, func(t *testing.T) {
			x.TB = t
			test(x)
		})
	}
}

func (x teams) testManual() {
	x.run("billing", "queue create billing.mails --attempts 2 --backoff 1ms")
	x.run("billing", "queue pause billing.mails")
	x.run("billing", "queue resume billing.mails")
	for _, days := range []string{"30d", "40d"} {
		x.must(os.WriteFile(filepath.Join(x.dir, "billing.yaml"), []byte("name: billing\n"+
			"topics: [{name: billing.log, config: {retention.ms: "+days+"}}]\nqueues: [{name: billing.runs}]\n"+
			"schedules: [{id: monthly, topic: billing.runs, cron: 0 6 1 * *}]\n"), 0o600))
		x.run("billing", "apply -f billing.yaml --prune --yes")
	}
	x.expect("billing", `POST /v1/topics/billing.mails/records {"key":"doomed","value":"x"}`, 200, "")
	for range 2 {
		receipt := x.receive("billing", "billing.mails")[0].Receipt
		x.expect("billing", `POST /v1/shares/billing.mails/fail {"receipt":"`+receipt+`"}`, 200, "")
	}
	x.await(func() string { return x.run("billing", "queue jobs billing.mails --state dead") }, "doomed")
	x.expect("shop", "GET /v1/topics/dlq.billing.mails/records", 403, "")
	x.expect("shop", "POST /v1/shares/billing.mails/pause", 403, "")
	x.run("billing", "queue redrive billing.mails --yes")
	x.receive("billing", "billing.mails")
	x.run("billing", "queue delete billing.runs --yes")
}

func (x teams) testRefusedQueues() {
	refuse := func(partitions, status int, text string) {
		x.Helper()
		x.expect("small", fmt.Sprintf(`POST /v1/queues {"name":"small.q","partitions":%d}`, partitions), status, text)
		for _, path := range []string{"topics/small.q", "topics/dlq.small.q", "shares/small.q"} {
			x.expect("small", "GET /v1/"+path, 404, "")
		}
	}
	x.run("admin", "quota set --user small --max-partitions 6")
	refuse(6, 409, "has 0 and asks for 7 more")
	x.run("admin", "quota set --user small --max-partitions 999 --max-coordinator-memory 100")
	refuse(1, 409, "max_coordinator_memory")
	x.run("admin", "quota set --user small --max-coordinator-memory 10KB")
	refuse(200, 409, "max_coordinator_memory")
	x.expect("small", `POST /v1/queues {"name":"small.q","partitions":1,"dry_run":true}`, 200, "")
	const declare = `POST /v1/queues {"name":"small.old","partitions":1}`
	x.expect("small", declare, 200, "")
	const update = `POST /v1/queues {"name":"small.old","update":true,`
	x.expect("small", update+`"attempts":3}`, 200, `"action":"change"`)
	x.expect("billing", update+`"attempts":4}`, 403, "")
	x.run("admin", "quota set --user small --mutation-rate 0.001")
	// Its dead-letter topic uses up the quota, which must not leave half a queue.
	x.expect("small", `POST /v1/queues {"name":"small.a","partitions":1}`, 200, "")
	x.expect("small", "GET /v1/topics/small.a", 200, "")
	x.expect("small", `POST /v1/topics {"topic":"small.b"}`, 429, "controller_mutation_rate")
	refuse(1, 429, "controller_mutation_rate")
	x.expect("small", update+`"attempts":4,"partitions":2}`, 429, "controller_mutation_rate")
	x.expect("small", update+`"attempts":3}`, 200, `"group":{"name":"small.old","action":"none"`)
	x.expect("small", declare, 200, "")
}

// fill creates the queue USER.q with jobs of 30,000 bytes.
func (x teams) fill(user string, jobs int) {
	x.expect(user, `POST /v1/queues {"name":"`+user+`.q","partitions":1}`, 200, "")
	records := slices.Repeat([]string{`{"value":"` + strings.Repeat("v", 30_000) + `"}`}, jobs)
	x.expect(user, "POST /v1/topics/"+user+`.q/records {"records":[`+strings.Join(records, ",")+"]}", 200, "")
}

func (x teams) testFetchQuota() {
	x.fill("slow", 20)
	x.run("admin", "quota set --user slow --fetch-rate 10KB")
	if jobs := x.receive("slow", "slow.q"); len(jobs) != 4 {
		x.Errorf("a poll gets %d jobs, but the fourth exceeds the burst", len(jobs))
	}
	x.expect("slow", "GET /v1/shares/slow.q/jobs/slow.q/0/9", 200, "vvv") // The server waits for the quota.
	x.run("admin", "quota set --user slow --fetch-rate 8KB")
	x.run("slow", "schedule list --topic slow.q") // That wait would be too long, so the command waits.
	x.run("admin", "quota set --user slow --fetch-rate 10")
	for _, path := range []string{"topics/slow.q/records", "topics/slow.q/records/0/9", "shares/slow.q/jobs/slow.q/0/9"} {
		x.expect("slow", "GET /v1/"+path, 429, "consumer_byte_rate")
	}
}

func (x teams) testDeletedUser() {
	const poll = `POST /v1/shares/leaked.q/receive {"wait":"50s"}`
	x.expect("leaked", `POST /v1/queues {"name":"leaked.q","partitions":1}`, 200, "")
	x.run("admin", "quota set --user leaked --max-share-sessions 1")
	response := make(chan string, 1)
	go func() { response <- x.send("leaked", poll) }()
	x.awaitPolls("leaked", 1)
	x.expect("leaked", poll, 409, "max_share_sessions")
	x.await(x.server.Logs, "User:leaked has 1", "max_share_sessions")
	x.run("admin", "user delete leaked --keep-acls --yes")
	x.expect("admin", `POST /v1/topics/leaked.q/records {"value":"private"}`, 200, "")
	if got := <-response; !strings.HasPrefix(got, `200 {"jobs":[]`) || x.receive("admin", "leaked.q")[0].Attempt != 1 {
		x.Errorf("the poll of a deleted user has taken the job: %s", got)
	}
}

func (x teams) testAudit() {
	x.run("billing", "topic create billing.kept --config retention.ms=-1")
	x.await(x.server.Logs, "topic created: billing.kept; set retention.ms=-1")
	x.expect("admin", `POST /v1/restore/finish {"topic":"billing.kept","overdue":"deliver"}`, 200, "")
	x.await(x.server.Logs, "no restore to finish", "Alter")
}

// throttleShop makes 200 requests of shop wait for its fetch quota, and exceeds its mutation quota too.
func (x teams) throttleShop() {
	x.fill("shop", 9)
	x.run("admin", "quota set --user shop --fetch-rate 600 --mutation-rate 0.001")
	x.expect("shop", `POST /v1/topics {"topic":"shop.events"}`, 200, "")
	x.expect("shop", "GET /v1/topics/shop.q/records/0/0", 200, "")
	x.expect("shop", "GET /v1/topics/shop.q/records/0/0", 429, "")
	var polls sync.WaitGroup
	x.Cleanup(polls.Wait)
	for range 200 {
		// Each polls again, as a worker does. On a busy machine, the first poll may end before the last has begun.
		polls.Go(func() {
			_ = harness.Eventually(testenv.Patience, func() error { // awaitPolls reports a failure.
				got := x.send("shop", `POST /v1/shares/shop.q/receive {"wait":"60s"}`)
				if x.Context().Err() != nil {
					return nil
				}
				x.Logf("a poll has ended with %.200s", got)
				return errors.New(got)
			})
		})
	}
	x.awaitPolls("shop", 200)
}

// work sends the usual requests of billing, all of which must succeed, and returns their p99.
func (x teams) work(rounds int) time.Duration {
	var took []time.Duration
	for _, line := range slices.Repeat([]string{
		`POST /v1/topics/billing.due/records {"value":"x","schedule":{"in":"1h","id":"a"}}`,
		"GET /v1/schedules?topic=billing.due", `POST /v1/schedules/cancel {"topic":"billing.due","id":"a"}`,
		"GET /v1/session",
	}, rounds) {
		began := time.Now()
		x.expect("billing", line, 200, "")
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// declareAsShop sends 200 creations of a queue at once.
func (x teams) declareAsShop() (wait func()) {
	var requests sync.WaitGroup
	for range 200 {
		requests.Go(func() {
			if got := x.send("shop", `POST /v1/queues {"name":"shop.mails"}`); !strings.Contains(got, "User:shop") {
				x.Errorf("want a refusal at a limit of shop: %s", got)
			}
		})
	}
	return requests.Wait
}

func (x teams) testThrottled() {
	x.throttleShop()
	defer x.declareAsShop()()
	x.work(25)
}

// BenchmarkThrottledTeam compares a team's p99 before and while another team is throttled. Use -benchtime 1x.
func BenchmarkThrottledTeam(b *testing.B) {
	const rounds = 500
	x := startTeams(b, "billing", "shop")
	x.work(rounds / 10)
	usual := x.work(rounds)
	x.throttleShop()
	x.declareAsShop()()
	beside := x.work(rounds)
	x.awaitPolls("shop", 200)
	b.ReportMetric(usual.Seconds()*1000, "usual-p99-ms")
	b.ReportMetric(beside.Seconds()*1000, "throttled-p99-ms")
	b.ReportMetric(beside.Seconds()/usual.Seconds(), "ratio")
}
