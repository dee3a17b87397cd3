package e2e

// This file lists the operations that may write, for the tests in endless_test.go. If they fail after
// you have added one, make it count toward a quota, and add it here.

// The texts of the refusals that end a write.
const (
	atState   = "--max-state"
	atStorage = "--max-storage"
	never     = "" // each request replaces what an earlier one stored
)

// write is a request that a deploy token repeats. See writer.expand for the variables in its texts.
type write struct {
	// operation is "METHOD PATTERN" for the API, in which ~ stands for /v1/apps/{app}, and "SERVICE NAME" for AWS.
	operation string
	// path defaults to the pattern. For S3 it begins with the method.
	path, body, header string
	endsAt             string
}

const (
	functionJSON = `"no_check":true,"memory_bytes":33554432,"artifacts":[{"os":"linux","arch":"$ARCH","digest":"$CODE","size":1}]`
	routeJSON    = `{"route":"/r$N","auth":"public","response_status":200,"response_body":"$LONG$LONG"}`
	queueJSON    = `"QueueUrl":"http://localhost/000000000000/data"`
	topicForm    = "&TopicArn=arn:aws:sns:us-east-1:000000000000:data"
	copySource   = "X-Amz-Copy-Source: data/first"
	asynchronous = "X-Covey-Async: true"
)

func definitionWrites() []write {
	return []write{
		{"PUT ~/functions/{name}", "~/functions/f$N", `{"env":{"A":"$LONG"},` + functionJSON + `}`, "", atState},
		{"PATCH ~/functions/{name}", "", `{"no_check":true,"settings":{"description":"$N"}}`, "", never},
		{"PUT ~/functions/{name}/aliases/{alias}", "~/functions/f/aliases/a$N", `{"version":1,"description":"$SHORT"}`, "", "aliases"},
		{"POST ~/functions/{name}/rollback", "", `{"version":$EITHER}`, "", never},
		{"POST ~/releases", "", `{"base":"$BASE","confirmed":["trigger/bus","trigger/topic","trigger/stream","function/f","function/durable"],"triggers":{"r$N":` + routeJSON + `}}`, "", never},
		{"POST ~/rollback", "", `{"base":"$BASE","no_check":true}`, "", never},
		{"PUT ~/triggers/{trigger}", "~/triggers/r$N", routeJSON, "", atState},
		{"PUT ~/triggers/{trigger}", "~/triggers/r$N", `{"stream":"data","function":"f","description":"$SHORT"}`, "", atState},
		{"PUT ~/triggers/{trigger}", "~/triggers/r$N", `{"bus":"data","function":"f","pattern":{"detail":{"a$N":[$NUMBERS]}}}`, "", atState},
		{"PUT ~/triggers/{trigger}", "~/triggers/r$N", `{"route":"/r$N","function":"f","schema":{"title":"$N","allOf":[$OBJECTS]}}`, "", atState},
		{"POST ~/triggers/{trigger}/pause", "", "", "", never},
		{"POST ~/triggers/{trigger}/resume", "", "", "", never},
		{"PUT ~/sources/{kind}/{source}", "~/sources/queue/q$N", `{"description":"$SHORT"}`, "", atState},
		{"PUT ~/secrets/{secret}", "~/secrets/s$N", `{"value":"$LONG"}`, "", atState},
		{"PUT ~/grants/{to}", "~/grants/a$N", `{"permissions":["queue/data: send"]}`, "", atState},
		{"PUT ~/connections/{connection}", "~/connections/c$N", `{"url":"http://127.0.0.1:1/"}`, "", "limit"},
		{"POST /v1/console/links", "", "{}", "", never},
		{"sqs CreateQueue", "", `{"QueueName":"q$N"}`, "", atState},
		{"sqs TagQueue", "", `{` + queueJSON + `,"Tags":{"t$N":"x"}}`, "", "tags"},
		{"s3 CreateBucket", "PUT /bucket$N", "", "", atState},
	}
}

func dataWrites() []write {
	return []write{
		{"POST /v1/code", "", "$N$HUGE", "", atStorage},
		{"POST /v1/code", "/v1/code?app={app}&digest={digest}", "$N$HUGE", "", atStorage},
		{"PUT ~/tables/{table}/items/{key}", "~/tables/data/items/$N", "$LONG", "", atStorage},
		{"POST ~/tables/{table}/import", "~/tables/typed/import", `{"Item":{"id":{"S":"$N"},"text":{"S":"$LONG"}}}`, "", atStorage},
		{"POST ~/sources/{kind}/{source}/events", "~/sources/queue/data/events", "$N$HUGE", "", atStorage},
		{"POST ~/sources/{kind}/{source}/events/batch", "~/sources/stream/data/events/batch", `{"events":[{"text":"$LONG"},{"text":"$LONG"}]}`, "", atStorage},
		{"POST ~/stores/{store}/{source}/{operation}", "~/stores/table/data/put?key=$N", "$LONG", "", atStorage},
		{"PUT ~/groups/{group}/map", "~/groups/$N/map", `{"status":"running","last_failure":"$SHORT$SHORT$SHORT$SHORT$SHORT$SHORT$SHORT$SHORT"}`, "", atStorage},
		{"POST ~/triggers/{trigger}/replay", "", `{"from":"all"}`, "", never},
		{"POST ~/functions/{name}/invocations", "", "$N$HUGE", asynchronous, atStorage},
		{"POST ~/functions/{name}/invocations", "~/functions/durable/invocations", `"$N$HUGE"`, asynchronous, atStorage},
		{"POST ~/functions/{name}/submissions", "", `{"key":"$N","calls":[{"id":"a$N","body":"$LONG"},{"id":"b$N","body":"$LONG"}]}`, "", atStorage},
		{"POST /2015-03-31/functions/{name}/invocations", "/2015-03-31/functions/{app}:function:f/invocations", `"$N$HUGE"`, "X-Amz-Invocation-Type: Event", atStorage},
		{"sqs SendMessage", "", `{` + queueJSON + `,"MessageBody":"$N$HUGE"}`, "", atStorage},
		{"sqs SendMessageBatch", "", `{` + queueJSON + `,"Entries":[{"Id":"a","MessageBody":"$N$HUGE"}]}`, "", atStorage},
		{"sns Publish", "", "Action=Publish&Message=$N$HUGE" + topicForm, "", atStorage},
		{"sns PublishBatch", "", "Action=PublishBatch&PublishBatchRequestEntries.member.1.Id=a&PublishBatchRequestEntries.member.1.Message=$N$HUGE" + topicForm, "", atStorage},
		{"kinesis PutRecord", "", `{"StreamName":"data","PartitionKey":"$N","Data":"$HUGE"}`, "", atStorage},
		{"kinesis PutRecords", "", `{"StreamName":"data","Records":[{"PartitionKey":"$N","Data":"$HUGE"}]}`, "", atStorage},
		{"events PutEvents", "", `{"Entries":[{"EventBusName":"data","Source":"s","DetailType":"t","Detail":"{\"a\":\"$N$HUGE\"}"}]}`, "", atStorage},
		{"s3 PutObject", "PUT /data/$N", "$N$HUGE", "", atStorage},
		{"s3 CopyObject", "PUT /data/$N", "", copySource, atStorage},
		{"s3 CreateMultipartUpload", "POST /data/$N$SHORT?uploads=", "", "X-Amz-Meta-A: $SHORT$SHORT", atStorage},
		{"s3 UploadPart", "PUT /data/parts?partNumber=$N&uploadId=$UPLOAD", "$N$HUGE", "", atStorage},
		{"s3 UploadPartCopy", "PUT /data/parts?partNumber=$N&uploadId=$UPLOAD", "", copySource, atStorage},
		{"s3 PutObjectTagging", "PUT /data/first?tagging=", "<Tagging><TagSet><Tag><Key>$N</Key><Value>x</Value></Tag></TagSet></Tagging>", "", never},
	}
}

// unrepeated returns the other operations that a deploy token may call, and that neither read nor delete.
func unrepeated() []string {
	return []string{
		// These store nothing.
		"POST ~/plan", "POST ~/missing-code", "POST ~/code-room", "POST ~/connections/{connection}/test", "POST ~/connections/{connection}/clear",
		"POST ~/functions/{name}/restart", "POST ~/backlog/{waiting}/{queue}/purge", "sqs PurgeQueue", "sqs UntagQueue",
		"POST ~/functions/{name}/inspection", "POST ~/invocations/lookup", "POST ~/invocations/release", "POST ~/tables/{table}/import/check",
		"POST ~/survey", "POST ~/survey/groups",
		// These change something that already counts, within a fixed size.
		"POST ~/sources/{kind}/{source}/receive", "POST ~/sources/{kind}/{source}/settle", "POST ~/backlog/{waiting}/{queue}/redrive",
		"POST ~/backlog/{waiting}/{queue}/retry", "POST ~/invocations/cancel", "POST ~/invocations/redrive",
		"POST ~/connections/{connection}/pause", "POST ~/connections/{connection}/resume", "PUT /v1/domains/{domain}/certificate",
		"sqs ReceiveMessage", "sqs ChangeMessageVisibility", "sqs ChangeMessageVisibilityBatch", "sqs SetQueueAttributes",
		"s3 PutBucketCors", "s3 CompleteMultipartUpload",
		// These store through the same code as a write above.
		"POST /v1/functions/{name}/invocations", "POST /2021-11-15/functions/{name}/response-streaming-invocations",
		"POST /app/{app}/{path}", "PUT /app/{app}/{path}", "PATCH /app/{app}/{path}", "s3 PostObject", "POST ~/functions/{name}/databases/{database}/sql",
		// These add to an execution's history. Package durable tests that they end at the quota.
		"POST ~/callbacks", "POST ~/executions/{name}/{execution}/pause",
		"POST ~/executions/{name}/{execution}/resume", "POST ~/executions/{name}/{execution}/stop",
		"POST /2025-12-01/durable-executions/{arn}/checkpoint", "POST /2025-12-01/durable-executions/{arn}/stop",
		"POST /2025-12-01/durable-executions/{arn}/pause", "POST /2025-12-01/durable-executions/{arn}/resume",
		"POST /2025-12-01/durable-execution-callbacks/{callback}/succeed", "POST /2025-12-01/durable-execution-callbacks/{callback}/fail",
		"POST /2025-12-01/durable-execution-callbacks/{callback}/heartbeat",
	}
}
