package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// warning returns the warning of a request that must succeed.
func (a awsCaller) warning(target, body string) string {
	a.t.Helper()
	r, err := http.NewRequestWithContext(a.t.Context(), "POST", "http://"+a.node.Config.API+"/", strings.NewReader(body))
	if err != nil {
		a.t.Fatal(err)
	}
	r.Header = http.Header{"X-Amz-Target": {target}, "Content-Type": {"application/x-amz-json-1.1"}}
	r.Close = true
	a.signer.Sign(r, []byte(body))
	resp, err := http.DefaultClient.Do(r)
	if err != nil || resp.StatusCode != http.StatusOK {
		a.t.Fatalf("%s: %+v, %v", target, resp, err)
	}
	defer resp.Body.Close()
	return resp.Header.Get(wire.HeaderWarning)
}

func TestSkippedAndDroppedEventsAreReported(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	var warned string
	cfg := client.DefaultConfig()
	cfg.Addresses, cfg.Token = []string{c.Nodes[0].APIAddr().String()}, c.Token
	cfg.Warn = func(text string) { warned = text }
	cl, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if _, err := cl.PutSource(t.Context(), "shop", "stream", "log", wire.SourceSpec{RetentionMS: 1000}, 0); err != nil {
		t.Fatal(err)
	}
	k := kinesisClient{newAWSCaller(t, cl, c.Nodes[0], "kinesis", "shop", "read")}
	early := k.iterator(`"LATEST"`)
	k.put([]byte("missed"))
	testenv.Until(t, "the record expires", func() bool {
		warned = ""
		page, err := cl.Read(t.Context(), "shop", "stream", "log", client.ReadQuery{From: 1})
		return err == nil && len(page.Items) == 0
	})
	const gap = "positions 1 to 1 were skipped"
	if !strings.Contains(warned, gap) {
		t.Errorf("the reader was told %q", warned)
	}
	const getRecords, from = "Kinesis_20131202.GetRecords", `{"ShardIterator": %q}`
	for _, r := range []struct{ service, target, body, want string }{
		{"kinesis", getRecords, fmt.Sprintf(from, early), gap},
		{"kinesis", getRecords, fmt.Sprintf(from, k.iterator(`"TRIM_HORIZON"`)), ""},
		{"kinesis", getRecords, fmt.Sprintf(from, k.iterator(`"LATEST"`)), ""},
		{"events", "AWSEvents.PutEvents", `{"Entries": [{"Source": "a", "DetailType": "b", "Detail": "{}"}]}`, "were dropped"},
		{"sqs", "AmazonSQS.CreateQueue", `{"QueueName": "q", "Attributes": {"MessageRetentionPeriod": "60"}}`, "never expire"},
		{"sqs", "AmazonSQS.ChangeMessageVisibility", `{"QueueUrl": "/shop/q", "ReceiptHandle": "trigger-1", "VisibilityTimeout": 5}`, "no effect"},
	} {
		got := newAWSCaller(t, cl, c.Nodes[0], r.service, "shop", "read", "deploy").warning(r.target, r.body)
		if !strings.Contains(got, r.want) || (got == "") != (r.want == "") {
			t.Errorf("%+v: got %q", r, got)
		}
	}
}
