package dispatch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/plugins"
)

// beyondMemory is one byte more than a payload or a response in memory may have.
const beyondMemory = 6<<20 + 1

// respond makes every call stream size bytes, and then end with err.
func (b *fixture) respond(size int, err error) {
	b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
		resp := &plugins.Result{Stream: io.NopCloser(io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(err)))}
		resp.ContentType = "video/mp4"
		return resp, nil
	}
}

func (b *fixture) putObject(t *testing.T, key string, size int) *bucket.Object {
	t.Helper()
	o, err := b.objects.Put(t.Context(), bucket.Bucket{App: "default", Name: "in"}, key, bytes.NewReader(make([]byte, size)), bucket.WriteOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func (b *fixture) item(key string) *eventspb.Put {
	b.fakeBroker.mu.Lock()
	defer b.fakeBroker.mu.Unlock()
	return b.items[key]
}

func from(bucket, key, etag string) func(*Submission) {
	return func(c *Submission) {
		c.Body = nil
		c.From = &eventspb.ObjectName{Bucket: bucket, Key: key, Etag: etag}
	}
}

func toOutput(c *Submission) { c.To = &eventspb.ObjectName{Bucket: "out", Incarnation: 7, Key: "k"} }

const outputItem = "bucket/default/out#7k"

func TestLargeResponseIsStoredAndLeftOutOfItsRecord(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.respond(beyondMemory, io.EOF)
		b.rule.OnSuccess = &Destination{Kind: ToTopic, Name: "done"}
		b.call(t, "r1", nil)
		synctest.Wait()
		digest := fmt.Sprintf("%x", sha256.Sum256(make([]byte, beyondMemory)))
		if r := b.result(t, "r1"); r.Status != StatusSucceeded || r.Bytes != beyondMemory || r.Digest() != digest {
			t.Errorf("result %+v", r)
		}
		if put := b.item(ResultKeyspace("default") + "r1"); len(put.GetBlobs()) != 1 || put.GetBlobBytes() != beyondMemory {
			t.Errorf("the result references %v", put)
		}
		if records := b.streams["topic/default/done"]; len(records) != 1 || !bytes.Contains(records[0].GetBody(), []byte(`"responsePayload":{"omitted":{"bytes":6291457}}`)) {
			t.Errorf("the destination has %.500v", records)
		}
	})
}

func TestStreamThatFailsIsAFailedAttempt(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		quota error
	}{
		"the handler raises":             {err: &plugins.FunctionError{Type: "Error", Message: "half-way"}},
		"the failure wraps an end":       {err: fmt.Errorf("half-way: %w", io.EOF)},
		"the quota has dropped it first": {err: fmt.Errorf("half-way: %w", io.ErrUnexpectedEOF), quota: events.ErrQuota},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.respond(1<<20, c.err)
				b.pieces.Fail(c.quota)
				b.call(t, "r1", toOutput)
				time.Sleep(time.Hour) // fake time
				r := b.result(t, "r1")
				if r.Status != StatusFailed || r.Attempts != 3 || r.Dropped || !strings.Contains(r.Reason, "half-way") || b.item(outputItem) != nil {
					t.Errorf("result %+v, output %v", r, b.item(outputItem))
				}
				if _, raised := errors.AsType[*plugins.FunctionError](c.err); raised && r.Reason != c.err.Error() {
					t.Errorf("the reason is %q, and not that of a call that fails at once", r.Reason)
				}
			})
		})
	}
}

func TestStreamBeyondTheQuotaIsDropped(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.respond(1<<20, io.EOF)
		b.pieces.Fail(events.ErrQuota)
		b.call(t, "r1", toOutput)
		synctest.Wait()
		if r := b.result(t, "r1"); r.Status != StatusFailed || !r.Dropped || r.Bytes != 1<<20 || r.Output != nil || b.item(outputItem) != nil {
			t.Errorf("result %+v", r)
		}
	})
}

func TestOutputCommitsWithTheSettlement(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.respond(10, io.EOF)
		var committed *eventspb.Txn
		b.fakeBroker.mu.Lock()
		b.fail = func(txn *eventspb.Txn) error { committed = txn; return nil }
		b.fakeBroker.mu.Unlock()
		b.call(t, "r1", func(c *Submission) { toOutput(c); c.Depth = 3 })
		synctest.Wait()
		if len(committed.GetSettles()) != 1 || len(committed.GetPuts()) != 2 || committed.GetCause()[events.AttrDepth] != "4" {
			t.Errorf("committed %v", committed)
		}
		o := new(eventspb.Object)
		if err := proto.Unmarshal(b.item(outputItem).GetValue(), o); err != nil || len(o.GetBody()) != 10 || o.GetHeaders()["Content-Type"] != "video/mp4" {
			t.Errorf("the object is %v, %v", o, err)
		}
		if r := b.result(t, "r1"); r.Bytes != 10 || len(r.Body) > 0 || *r.Output != (Output{"out", "k", o.GetEtag()}) {
			t.Errorf("result %+v", r)
		}
	})
}

func TestOutputThatIsLostFailsItsCall(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.respond(1<<20, io.EOF)
		commits := 0
		b.fakeBroker.mu.Lock()
		b.fail = func(txn *eventspb.Txn) error {
			if len(txn.GetPuts()) == 0 {
				return nil
			}
			commits++
			return events.ErrUploadLost
		}
		b.fakeBroker.mu.Unlock()
		b.call(t, "r1", toOutput)
		time.Sleep(time.Hour) // fake time
		b.fakeBroker.mu.Lock()
		defer b.fakeBroker.mu.Unlock()
		if commits != 1 {
			t.Errorf("the output was offered %d times", commits)
		}
	})
}

func TestObjectIsThePayload(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		for i, size := range []int{0, 100, 1 << 20, beyondMemory} {
			key := fmt.Sprint(size)
			b.call(t, key, from("in", key, b.putObject(t, key, size).GetEtag()))
			synctest.Wait()
			req := b.requests()[i]
			if size < beyondMemory && (len(req.Body) != size || req.Input != nil) {
				t.Errorf("an object of %d bytes arrived as %d, and %v", size, len(req.Body), req.Input)
			}
			if size == beyondMemory && (len(req.Body) > 0 || req.Input.Bytes() != beyondMemory) {
				t.Errorf("a large object arrived as %d bytes, and %v", len(req.Body), req.Input)
			}
		}
	})
}

func TestUnusableObjectFailsItsCallOnce(t *testing.T) {
	for reason, change := range map[string]func(*Submission){
		"does not exist":           from("in", "missing", ""),
		"has changed":              from("in", "small", "earlier"),
		"of its input was deleted": from("gone", "small", ""),
		"has a schema":             from("in", "large", ""),
		"of its output was":        func(c *Submission) { c.To = &eventspb.ObjectName{Bucket: "gone", Key: "k"} },
	} {
		t.Run(reason, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.putObject(t, "small", 1)
				b.putObject(t, "large", beyondMemory)
				b.rule.Check = func(context.Context, *eventspb.Message) (invalid, err error) { return nil, nil }
				b.call(t, "r1", change)
				synctest.Wait()
				if r := b.result(t, "r1"); r.Status != StatusFailed || !strings.Contains(r.Reason, reason) || b.invoked() > 0 {
					t.Errorf("after %d calls, the result is %+v", b.invoked(), r)
				}
			})
		})
	}
}

func TestForgedSizesOnlyMakeADeadLetter(t *testing.T) {
	digest := make([]byte, sha256.Size)
	for name, m := range map[string]*eventspb.Message{
		"negative":       {Blob: hex.EncodeToString(digest), BlobBytes: -1000},
		"huge":           {Blob: hex.EncodeToString(digest), BlobBytes: math.MaxInt64},
		"understated":    {Pieces: []*eventspb.Piece{{Digest: digest, Bytes: 1 << 30}}, BlobBytes: 1},
		"negative piece": {Pieces: []*eventspb.Piece{{Digest: digest, Bytes: -1}, {Digest: digest, Bytes: 1<<30 + 1}}, BlobBytes: 1 << 30},
		"short digest":   {Pieces: []*eventspb.Piece{{Digest: digest[:1], Bytes: 1 << 30}}, BlobBytes: 1 << 30},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, b *fixture) {
				b.rule.DeadLetter = &Destination{Kind: ToQueue, Name: "dead"}
				m.Id = "r1"
				m.TimeUnixMs = time.Now().UnixMilli()
				b.accept(t, m)
				synctest.Wait()
				if left := b.left(asyncF); b.invoked() > 0 || len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD {
					t.Errorf("after %d calls, the queue has %v", b.invoked(), left)
				}
			})
		})
	}
}

func TestLargePayloadThatIsLostStaysADeadLetter(t *testing.T) {
	run(t, func(t *testing.T, b *fixture) {
		b.invoke = func(context.Context, *plugins.Call) (*plugins.Result, error) {
			return nil, fmt.Errorf("%w: %w", blob.ErrLost, plugins.ErrNotStarted)
		}
		b.rule.DeadLetter = &Destination{Kind: ToQueue, Name: "dead"}
		b.rule.OnFailure = &Destination{Kind: ToTopic, Name: "failures"}
		piece := &eventspb.Piece{Digest: make([]byte, sha256.Size), Bytes: 1 << 30}
		b.accept(t, &eventspb.Message{Id: "r1", TimeUnixMs: time.Now().UnixMilli(), Pieces: []*eventspb.Piece{piece, piece}, BlobBytes: 2 << 30})
		synctest.Wait()
		if r := b.result(t, "r1"); r.Reason != events.ReasonLost || b.requests()[0].Input.Bytes() != 2<<30 {
			t.Errorf("result %+v", r)
		}
		if left := b.queues[asyncF]; len(left) != 1 || left[0].GetState() != eventspb.State_STATE_DEAD || len(b.queues["queue/default/dead"]) > 0 {
			t.Errorf("the queues have %v", b.queues)
		}
		if records := b.streams["topic/default/failures"]; len(records) != 1 || !bytes.Contains(records[0].GetBody(), []byte(`"requestPayload":{"omitted":{"bytes":2147483648}}`)) {
			t.Errorf("the destination has %v", records)
		}
	})
}
