package format_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-lambda-go/events"
	"github.com/google/go-cmp/cmp"

	"github.com/covey-dev/covey/events/format"
)

var update = flag.Bool("update", false, "update the golden files")

var noon = time.Date(2026, 12, 18, 12, 0, 0, 123_000_000, time.UTC)

func message() format.Message {
	return format.Message{
		ID: "01JF", Source: "orders", Type: "order.paid", Subject: "Order 7", Time: noon, Key: "customer-1",
		Attributes: map[string]string{"trace-id": "abc", "Type": "x"}, Body: []byte(`{"total": 12}`), Position: 41, Attempt: 2,
	}
}

func ExampleSQS() {
	payload, err := format.SQS([]format.Message{{ID: "1", Source: "orders", Body: []byte("hello")}})
	var event events.SQSEvent
	_ = json.Unmarshal(payload, &event)
	fmt.Println(event.Records[0].EventSourceARN, event.Records[0].Body, err)
	// Output: arn:aws:sqs:us-east-1:000000000000:orders hello <nil>
}

// golden compares a payload with its golden file and decodes it strictly into AWS's own
// type.
func golden[T any](t *testing.T, name string, payload []byte, err error) T {
	t.Helper()
	var event T
	if err != nil {
		t.Fatal(err)
	}
	var pretty bytes.Buffer
	if err := json.Indent(&pretty, payload, "", "  "); err != nil {
		t.Fatal(err)
	}
	pretty.WriteByte('\n')
	file := filepath.Join("testdata", name+".json")
	if *update {
		if err := os.WriteFile(file, pretty.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), pretty.String()); diff != "" {
		t.Errorf("%s differs; run with -update and read the change:\n%s", file, diff)
	}
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&event); err != nil {
		t.Errorf("AWS's type cannot decode %s: %v", name, err)
	}
	return event
}

func TestSQSFormat(t *testing.T) {
	t.Parallel()
	binary := format.Message{ID: "2", Source: "orders", Time: noon, Attempt: 1, Body: []byte{0xff}}
	payload, err := format.SQS([]format.Message{message(), binary})
	r := golden[events.SQSEvent](t, "sqs", payload, err).Records
	if r[0].MessageId != "01JF" || r[0].Body != `{"total": 12}` || r[0].Attributes["MessageGroupId"] != "customer-1" || *r[0].MessageAttributes["trace-id"].StringValue != "abc" {
		t.Errorf("got %+v", r[0])
	}
	if r[1].Body != "/w==" || *r[1].MessageAttributes["Content-Transfer-Encoding"].StringValue != "base64" {
		t.Errorf("a body that is not text: got %+v", r[1])
	}
}

func TestSNSFormat(t *testing.T) {
	t.Parallel()
	payload, err := format.SNS("mail", []format.Message{message()})
	r := golden[events.SNSEvent](t, "sns", payload, err).Records
	if r[0].SNS.Message != `{"total": 12}` || r[0].SNS.Subject != "Order 7" || !r[0].SNS.Timestamp.Equal(noon) {
		t.Errorf("got %+v", r[0])
	}
}

func TestKinesisFormat(t *testing.T) {
	t.Parallel()
	payload, err := format.Kinesis([]format.Message{message()})
	r := golden[events.KinesisEvent](t, "kinesis", payload, err).Records
	if string(r[0].Kinesis.Data) != `{"total": 12}` || r[0].Kinesis.PartitionKey != "customer-1" || r[0].Kinesis.SequenceNumber != "41" {
		t.Errorf("got %+v", r[0])
	}
	if got := r[0].Kinesis.ApproximateArrivalTimestamp.UnixMilli(); got < noon.UnixMilli()-1 || got > noon.UnixMilli() {
		t.Errorf("arrived at %d, want %d", got, noon.UnixMilli())
	}
}

func TestEventBridgeFormat(t *testing.T) {
	t.Parallel()
	m := message()
	payload, err := format.EventBridge(m)
	e := golden[events.EventBridgeEvent](t, "eventbridge", payload, err)
	if e.DetailType != "order.paid" || e.Source != "orders" || string(e.Detail) != `{"total":12}` {
		t.Errorf("got %+v", e)
	}
	m.Body = []byte("hello")
	if _, err := format.EventBridge(m); err == nil {
		t.Error("text was accepted as detail")
	}
	payload, err = format.Scheduled(format.Message{ID: "t1", Source: "nightly", Time: noon})
	e = golden[events.EventBridgeEvent](t, "scheduled", payload, err)
	if e.DetailType != "Scheduled Event" || e.Resources[0] != "arn:aws:events:us-east-1:000000000000:rule/nightly" {
		t.Errorf("got %+v", e)
	}
}

func TestS3Format(t *testing.T) {
	t.Parallel()
	put := format.Object{
		Event: "ObjectCreated:Put", Bucket: "pictures", Key: "in/a b+ü.png", Size: 1024, ETag: "d41d8cd98f00b204e9800998ecf8427e",
		Sequence: 255, Time: noon, Trigger: "thumbnail", RequestID: "r1", SourceIP: "10.0.0.1", Principal: "alice",
	}
	gone := format.Object{Event: "ObjectRemoved:Delete", Bucket: "pictures", Key: "x", Sequence: 256, Time: noon}
	payload, err := format.S3([]format.Object{put, gone})
	r := golden[events.S3Event](t, "s3", payload, err).Records
	if r[0].S3.Object.URLDecodedKey != put.Key || r[0].S3.Object.Size != 1024 {
		t.Errorf("got %+v", r[0])
	}
	if r[0].S3.Object.Sequencer >= r[1].S3.Object.Sequencer {
		t.Error("sequencers do not sort by revision")
	}
}

func TestDynamoDBFormat(t *testing.T) {
	t.Parallel()
	payload, err := format.DynamoDB([]format.Change{
		{ID: "1", Table: "carts", Key: "c1", New: []byte(`{"total": 12.50, "items": ["a", null, true], "by": {"id": 9007199254740993}}`), Sequence: 5, Time: noon},
		{ID: "2", Table: "carts", Key: "c1", Old: []byte(`1`), New: []byte("two"), Sequence: 6, Time: noon},
		{ID: "3", Table: "carts", Key: "c1", Old: []byte{0xff}, Sequence: 7, Time: noon, Expired: true},
	})
	r := golden[events.DynamoDBEvent](t, "dynamodb", payload, err).Records
	first := r[0].Change.NewImage
	if r[0].EventName != "INSERT" || first["key"].String() != "c1" || first["total"].Number() != "12.50" || first["by"].Map()["id"].Number() != "9007199254740993" {
		t.Errorf("got %+v", r[0])
	}
	if r[1].EventName != "MODIFY" || r[1].Change.OldImage["value"].String() != "1" || r[1].Change.NewImage["value"].String() != "two" {
		t.Errorf("got %+v", r[1])
	}
	if r[2].EventName != "REMOVE" || !bytes.Equal(r[2].Change.OldImage["value"].Binary(), []byte{0xff}) || r[2].UserIdentity.Type != "Service" {
		t.Errorf("got %+v", r[2])
	}
}

func TestDestinationsGetLambdasRecord(t *testing.T) {
	t.Parallel()
	type record struct {
		Version, Timestamp              string
		RequestContext, ResponseContext map[string]any
		RequestPayload, ResponsePayload any
	}
	o := format.Outcome{
		RequestID: "r1", Function: "mail", Version: "$LATEST", Condition: format.RetriesExhausted, Attempts: 3, Time: noon, Payload: []byte(`{"a":1}`),
		Status: 200, Executed: "4", Error: "Unhandled", Response: []byte(`{"errorMessage":"no"}`),
	}
	payload, err := format.Destination(o)
	r := golden[record](t, "destination", payload, err)
	if r.RequestContext["functionArn"] != "arn:aws:lambda:us-east-1:000000000000:function:mail:$LATEST" || r.ResponseContext["functionError"] != "Unhandled" {
		t.Errorf("got %+v", r)
	}
	payload, err = format.Destination(format.Outcome{RequestID: "r2", Function: "mail", Version: "live", Condition: format.EventAgeExceeded, Time: noon, Payload: []byte("not JSON")})
	r = golden[record](t, "destination-expired", payload, err)
	if r.RequestPayload != "not JSON" || r.ResponseContext != nil {
		t.Errorf("got %+v", r)
	}
}

func TestMessagesBecomeCloudEvents(t *testing.T) {
	t.Parallel()
	body, err := format.CloudEvent(message()).Structured()
	golden[map[string]any](t, "cloudevent", body, err)
}

func TestRESTFormatSpellsHeadersAsTheirSendersDo(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"Content-Type", "X-Hub-Signature", "X-GitHub-Event", "x-amz-meta-key", "x-api-key"} {
		payload, err := format.REST(format.Request{
			Header:    http.Header{http.CanonicalHeaderKey(name): {"v"}},
			Spellings: func() map[string]string { return map[string]string{http.CanonicalHeaderKey(name): name} },
		})
		if err != nil || !bytes.Contains(payload, []byte(`"`+name+`":"v"`)) {
			t.Errorf("%s: got %s, %v", name, payload, err)
		}
	}
}

func TestRESTFormatKeepsTheLowerCaseOfHTTP2(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"cookie", "content-type", "Authorization", "User-Agent", "X-Forwarded-For"} {
		payload, err := format.REST(format.Request{Protocol: "HTTP/2.0", Header: http.Header{http.CanonicalHeaderKey(name): {"v"}}})
		if err != nil || !bytes.Contains(payload, []byte(`"`+name+`":"v"`)) {
			t.Errorf("%s: got %s, %v", name, payload, err)
		}
	}
}

func TestRESTFormat(t *testing.T) {
	t.Parallel()
	payload, err := format.REST(format.Request{
		ID: "r1", API: "shop", Method: "PUT", Path: "/a/b", Query: "x=1&x=2", Protocol: "HTTP/1.1", Host: "shop.example",
		SourceIP: "10.0.0.1", Header: http.Header{"Cookie": {"a=b"}}, Time: noon, Body: []byte{0xff},
	})
	e := golden[events.APIGatewayProxyRequest](t, "rest", payload, err)
	if e.HTTPMethod != "PUT" || e.PathParameters["proxy"] != "a/b" || e.QueryStringParameters["x"] != "2" || e.Headers["Cookie"] != "a=b" || !e.IsBase64Encoded {
		t.Errorf("got %+v", e)
	}
}
