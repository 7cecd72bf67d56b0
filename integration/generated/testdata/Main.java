import java.util.List;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

/** Uses a generated client. The argument is the server's URL. */
public class Main {
    public static void main(String[] args) throws ApiException {
        var client = new ApiClient().setBasePath(args[0]).setReadTimeout(60_000);
        client.addDefaultHeader("traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01");
        var queues = new QueuesApi(client);
        queues.createQueue(new NewQueue().name("mails"));
        schedule(queues, new SchedulesApi(client));
        work(queues, new WorkersApi(client));
        operate(queues);
    }

    static void schedule(QueuesApi queues, SchedulesApi schedules) throws ApiException {
        var reminder = new NewRecord().value("remind")
            .headers(new NewRecordHeaders(List.of(new NewHeader().name("kind").value("mail"))))
            .schedule(new ScheduleOptions().id("reminder").due(new Moment(2_000_000_000_000L)));
        var produced = queues.enqueueJobs("mails", new RecordsRequest(reminder), "key-1");
        System.out.println("scheduled " + produced.getReceipts().get(0).getDueMs());
        var move = new MoveMany().topic("mails").id("reminder").due(new Moment("2033-05-18T03:33:21Z"));
        System.out.println("moved " + schedules.moveMany(move).getDone());
        var listed = schedules.listSchedules("mails", null, null, null, null, null, null, null, "2000000000000",
            null, null, null, null, null, null, null).getSchedules().get(0);
        System.out.println("listed " + listed.getId() + " " + listed.getDueMs());
        System.out.println("cancelled " + schedules.cancelMany(new Filter().topic("mails").id("reminder")).getDone());
        System.out.println("pending " + schedules.countSchedules("mails").getPending());
    }

    static void work(QueuesApi queues, WorkersApi workers) throws ApiException {
        var invoice = new NewRecord().value("pay").schedule(new ScheduleOptions().id("invoice").in("10ms"))
            .headers(new NewRecordHeaders(new HeaderMap().putAdditionalProperty("tenant", "7")));
        queues.enqueueJobs("mails", new RecordsRequest(new NewRecords().addRecordsItem(invoice)), null);
        var job = workers.receiveJobs("mails", new Receive().wait("40s")).getJobs().get(0);
        var isRecent = Math.abs(System.currentTimeMillis() - job.getTimestampMs()) < 3_600_000;
        System.out.println("received " + job.getId() + " " + job.getValue() + ", recent " + isRecent);
        for (var header : job.getHeaders()) {
            if (!header.getName().startsWith("chronos-")) {
                System.out.println("header " + header.getName() + "=" + header.getValue());
            }
        }
        var receipt = new JobReceipts().receipt(job.getReceipt());
        System.out.println("completed " + workers.completeJobs("mails", receipt).getResult());
        System.out.println("left " + workers.receiveJobs("mails", new Receive()).getJobs().size());
    }

    static void operate(QueuesApi queues) throws ApiException {
        queues.changeShareLimits("mails",
            new ChangeLimits().addPrioritiesItem(new ChangeLimitsPrioritiesInner().topic("mails")));
        var limits = queues.changeShareLimits("mails",
            new ChangeLimits().rateLimit(new ChangeLimitsRateLimit("30/min"))).getLimits();
        System.out.println("limits " + limits.getRateLimit() + ", priorities " + limits.getPriorities().size());
        System.out.println("retried " + queues.retryJobs("mails", new JobSelection().all(true)).getChanged());
        System.out.println("queue " + queues.describeShare("mails", true).getGroup());
        try {
            queues.enqueueJobs("mials", new RecordsRequest(new NewRecord().value("lost")), null);
        } catch (ApiException e) {
            System.out.println("misspelled " + e.getCode());
        }
    }
}
