// This program uses a generated client. Its argument is the server's URL.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	api "github.com/GIT_USER_ID/GIT_REPO_ID"
)

var ctx, text = context.Background(), api.PtrString

func must[T any](result T, _ *http.Response, err error) T {
	if problem, ok := err.(*api.GenericOpenAPIError); ok {
		panic(fmt.Sprintf("%v: %s", err, problem.Body()))
	} else if err != nil {
		panic(err)
	}
	return result
}

func main() {
	config := api.NewConfiguration()
	config.Servers[0].URL = os.Args[1]
	config.AddDefaultHeader("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	c := api.NewAPIClient(config)
	must(c.QueuesAPI.CreateQueue(ctx).NewQueue(*api.NewNewQueue("mails")).Execute())
	schedule(c.QueuesAPI, c.SchedulesAPI)
	work(c.QueuesAPI, c.WorkersAPI)
	operate(c.QueuesAPI)
}

func schedule(queues *api.QueuesAPIService, schedules *api.SchedulesAPIService) {
	reminder := api.RecordsRequest{NewRecord: &api.NewRecord{Value: "remind", Schedule: &api.ScheduleOptions{
		Id: text("reminder"), Due: &api.Moment{Int64: api.PtrInt64(2_000_000_000_000)},
	}}}
	produced := must(queues.EnqueueJobs(ctx, "mails").RecordsRequest(reminder).IdempotencyKey("key-1").Execute())
	fmt.Println("scheduled", produced.Receipts[0].GetDueMs())
	move := api.MoveMany{Topic: "mails", Id: text("reminder"), Due: &api.Moment{String: text("2033-05-18T03:33:21Z")}}
	fmt.Println("moved", must(schedules.MoveMany(ctx).MoveMany(move).Execute()).GetDone())
	listed := must(schedules.ListSchedules(ctx).Topic("mails").DueFrom("2000000000000").Execute()).Schedules[0]
	fmt.Println("listed", listed.GetId(), listed.GetDueMs())
	filter := api.Filter{Topic: "mails", Id: text("reminder")}
	fmt.Println("cancelled", must(schedules.CancelMany(ctx).Filter(filter).Execute()).GetDone())
	fmt.Println("pending", must(schedules.CountSchedules(ctx).Topic("mails").Execute()).GetPending())
}

func work(queues *api.QueuesAPIService, workers *api.WorkersAPIService) {
	batch := api.NewNewRecords([]api.NewRecord{{
		Value: "pay", Schedule: &api.ScheduleOptions{Id: text("invoice"), In: text("10ms")},
		Headers: &api.NewRecordHeaders{ArrayOfNewHeader: &[]api.NewHeader{{Name: "tenant", Value: text("7")}}},
	}})
	must(queues.EnqueueJobs(ctx, "mails").RecordsRequest(api.RecordsRequest{NewRecords: batch}).Execute())
	job := must(workers.ReceiveJobs(ctx, "mails").Receive(api.Receive{Wait: text("40s")}).Execute()).Jobs[0]
	isRecent := time.Since(time.UnixMilli(job.TimestampMs)).Abs() < time.Hour
	fmt.Printf("received %s %s, recent %v\n", job.GetId(), job.GetValue(), isRecent)
	for _, header := range job.Headers {
		if !strings.HasPrefix(header.Name, "chronos-") {
			fmt.Printf("header %s=%s\n", header.Name, header.GetValue())
		}
	}
	receipt := api.JobReceipts{Receipt: &job.Receipt}
	fmt.Println("completed", must(workers.CompleteJobs(ctx, "mails").JobReceipts(receipt).Execute()).GetResult())
	fmt.Println("left", len(must(workers.ReceiveJobs(ctx, "mails").Receive(api.Receive{}).Execute()).Jobs))
}

func operate(queues *api.QueuesAPIService) {
	change := queues.ChangeShareLimits(ctx, "mails").ChangeLimits
	must(change(api.ChangeLimits{Priorities: []api.ChangeLimitsPrioritiesInner{{Topic: "mails"}}}).Execute())
	limits := must(change(api.ChangeLimits{RateLimit: &api.ChangeLimitsRateLimit{String: text("30/min")}}).Execute()).Limits
	fmt.Printf("limits %s, priorities %d\n", limits.GetRateLimit(), len(limits.Priorities))
	all := api.JobSelection{All: api.PtrBool(true)}
	fmt.Println("retried", must(queues.RetryJobs(ctx, "mails").JobSelection(all).Execute()).GetChanged())
	fmt.Println("queue", must(queues.DescribeShare(ctx, "mails").Details(true).Execute()).GetGroup())
	lost := api.RecordsRequest{NewRecord: &api.NewRecord{Value: "lost"}}
	_, response, _ := queues.EnqueueJobs(ctx, "mials").RecordsRequest(lost).Execute()
	fmt.Println("misspelled", response.StatusCode)
}
