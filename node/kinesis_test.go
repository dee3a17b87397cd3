package node_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
)

type kinesisClient struct{ awsCaller }

func (k kinesisClient) call(operation, format string, args ...any) gjson.Result {
	k.t.Helper()
	_, body := k.do("POST", "/", fmt.Sprintf(format, args...), "X-Amz-Target", "Kinesis_20131202."+operation, "Content-Type", "application/x-amz-json-1.1")
	return gjson.Parse(body)
}

func (k kinesisClient) put(data []byte) {
	k.t.Helper()
	out := k.call("PutRecord", `{"StreamName": "log", "PartitionKey": "k", "Data": %q}`, base64.StdEncoding.EncodeToString(data))
	if !out.Get("SequenceNumber").Exists() {
		k.t.Fatal(out.Raw)
	}
}

func (k kinesisClient) iterator(from string) string {
	k.t.Helper()
	return k.call("GetShardIterator", `{"StreamName": "log", "ShardId": "shardId-000000000000", "ShardIteratorType": %s}`, from).Get("ShardIterator").Str
}

// readAll follows an iterator until it is no longer behind, and returns the sequence numbers and the last iterator.
func (k kinesisClient) readAll(iterator string, limit int) (numbers, next string) {
	k.t.Helper()
	for range 10 {
		page := k.call("GetRecords", `{"ShardIterator": %q, "Limit": %d}`, iterator, limit)
		for _, number := range page.Get("Records.#.SequenceNumber").Array() {
			numbers += number.Str
		}
		iterator = page.Get("NextShardIterator").Str
		if page.Get("MillisBehindLatest").Raw == "0" {
			return numbers, iterator
		}
	}
	k.t.Fatalf("the reader does not catch up after %s", numbers)
	return "", ""
}

func TestKinesisReadsAStreamFromAnyPlace(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1)
	cl := c.Client()
	defer cl.Close()
	for _, name := range []string{"log", "log2"} {
		if _, err := cl.PutSource(t.Context(), "shop", "stream", name, wire.SourceSpec{}, 0); err != nil {
			t.Fatal(err)
		}
	}
	k := kinesisClient{newAWSCaller(t, cl, c.Nodes[0], "kinesis", "shop", "read")}
	whileEmpty := k.iterator(`"LATEST"`)
	k.put([]byte("first"))
	for range 3 { // these are blobs, and fill more than a page
		k.put(bytes.Repeat([]byte{0xff}, 1<<20))
	}
	latest := k.iterator(`"LATEST"`)
	k.put(nil)
	inAnHour := time.Now().Add(time.Hour).Unix()
	for iterator, want := range map[string]string{
		whileEmpty: "12345", latest: "5", k.iterator(`"TRIM_HORIZON"`): "12345",
		k.iterator(`"AT_SEQUENCE_NUMBER", "StartingSequenceNumber": "4"`):    "45",
		k.iterator(`"AFTER_SEQUENCE_NUMBER", "StartingSequenceNumber": "2"`): "345",
		k.iterator(`"AT_TIMESTAMP", "Timestamp": 1.5`):                       "12345",
		k.iterator(fmt.Sprint(`"AT_TIMESTAMP", "Timestamp": `, inAnHour)):    "",
	} {
		for _, limit := range []int{1, 10_000} {
			if got, _ := k.readAll(iterator, limit); got != want {
				t.Errorf("%s with limit %d reads %q, want %q", iterator, limit, got, want)
			}
		}
	}
	_, end := k.readAll(latest, 10)
	k.put([]byte("later"))
	if got := k.call("GetRecords", `{"ShardIterator": %q}`, end).Get("Records.#.[Data,PartitionKey]").Raw; got != `[["bGF0ZXI=","k"]]` {
		t.Errorf("the last iterator goes on with %s", got)
	}
	if got := k.call("DescribeStream", `{"StreamName": "log"}`).Get("StreamDescription.Shards.#.ShardId").Raw; got != `["shardId-000000000000"]` {
		t.Errorf("the shards are %s", got)
	}

	stranger := kinesisClient{newAWSCaller(t, cl, c.Nodes[0], "kinesis", "other", "read")}
	producer := kinesisClient{newAWSCaller(t, cl, c.Nodes[0], "kinesis", "shop")}
	for want, got := range map[string]gjson.Result{
		"AccessDenied":          stranger.call("GetRecords", `{"ShardIterator": %q}`, latest),
		"read scope":            producer.call("GetRecords", `{"ShardIterator": %q}`, latest),
		"HashKeyRange":          producer.call("ListShards", `{"StreamName": "log"}`),
		"Invalid ShardIterator": k.call("GetRecords", `{"ShardIterator": "bG9n"}`),
		"Limit is 0":            k.call("GetRecords", `{"ShardIterator": %q, "Limit": 0}`, latest),
		"only the shard":        k.call("GetShardIterator", `{"StreamName": "log", "ShardId": "shardId-000000000001", "ShardIteratorType": "LATEST"}`),
		"needs a Timestamp":     k.call("GetShardIterator", `{"StreamName": "log", "ShardId": "0", "ShardIteratorType": "AT_TIMESTAMP"}`),
		"ResourceNotFound":      k.call("ListShards", `{"StreamName": "missing"}`),
	} {
		if !strings.Contains(got.Raw, want) {
			t.Errorf("want %s, got %.200s", want, got.Raw)
		}
	}
	t.Run("times in CBOR are milliseconds", func(t *testing.T) { testKinesisTimesInCBOR(t, k) })
}

func testKinesisTimesInCBOR(t *testing.T, k kinesisClient) {
	call := func(operation string, in map[string]any, out any) {
		body, _ := cbor.Marshal(in) // it has only strings and numbers
		status, answer := k.do("POST", "/", string(body), "X-Amz-Target", "Kinesis_20131202."+operation, "Content-Type", "application/x-amz-cbor-1.1")
		if err := cbor.Unmarshal([]byte(answer), out); err != nil || status != http.StatusOK {
			t.Fatalf("%s: %d %q, %v", operation, status, answer, err)
		}
	}
	since := time.Now().Add(-time.Hour).UnixMilli()
	var found struct{ ShardIterator string }
	call("GetShardIterator", map[string]any{
		"StreamName": "log", "ShardId": "0", "ShardIteratorType": "AT_TIMESTAMP", "Timestamp": cbor.Tag{Number: 1, Content: since},
	}, &found)
	var page struct {
		Records []struct{ ApproximateArrivalTimestamp int64 }
	}
	call("GetRecords", map[string]any{"ShardIterator": found.ShardIterator, "Limit": 1}, &page)
	if len(page.Records) != 1 || page.Records[0].ApproximateArrivalTimestamp < since {
		t.Errorf("since %d, the stream has %+v", since, page)
	}
}
