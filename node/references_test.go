package node_test

import (
	"bytes"
	"crypto/md5" //nolint:gosec // S3's ETags are MD5
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/nodetest"
	"github.com/covey-dev/covey/test/testenv"
)

// echoTenant returns the app "default" with the function echo, and the buckets input and output.
func echoTenant(t *testing.T) *tenant {
	c := nodetest.Start(t, 1)
	s := &tenant{Client: c.Client(), t: t, cluster: c}
	t.Cleanup(s.Close)
	deploy(t, c, "echo", "echo", wire.FunctionSpec{})
	for _, name := range []string{"input", "output"} {
		_, err := s.PutSource(t.Context(), "default", "bucket", name, wire.SourceSpec{}, 0)
		s.must(err)
	}
	testenv.Poll(t, func() error { return s.PutObject(t.Context(), "default", "input", "a", "", zeros(100<<10), 100<<10) })
	return s
}

func (s *tenant) finished(id string) *wire.Invocation {
	s.t.Helper()
	in, err := s.WaitInvocation(s.t.Context(), "default", id)
	s.must(err)
	return in
}

// watchedReader notes whether it has been read.
type watchedReader struct{ read *atomic.Bool }

func (w watchedReader) Read(p []byte) (int, error) {
	w.read.Store(true)
	return len(p), nil
}

func TestPayloadThatCannotFitIsRefusedBeforeItsUpload(t *testing.T) {
	t.Parallel()
	s := echoTenant(t)
	ctx := t.Context()
	refused := func(size int64, code wire.Code, text string) {
		t.Helper()
		var read atomic.Bool
		open := func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(watchedReader{&read}, size)), nil }
		_, err := s.InvokeAsync(ctx, &client.Call{Function: "echo", Open: open, Size: size}, client.AsyncOptions{})
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != code || !strings.Contains(e.Detail, text) || read.Load() {
			t.Errorf("%d bytes: got %v, want %s with %q; uploaded: %v", size, err, code, text, read.Load())
		}
	}
	apps, err := s.Apps(ctx)
	s.must(err)
	quota := apps[0].Storage.CodeBytes + 3<<20
	s.must(s.PutLimits(ctx, "default", wire.Limits{MaxStorageBytes: quota}, 0))
	refused(4<<20, wire.CodeTooLarge, "--max-storage")
	refused(3<<20, wire.CodeLimit, "--max-storage") // the object is in its way
	s.must(s.PutLimits(ctx, "default", wire.Limits{MaxPayloadBytes: 2 << 20}, 0))
	refused(3<<20, wire.CodeTooLarge, "--max-payload")
	s.must(s.PutLimits(ctx, "default", wire.Limits{}, 0))
	_, err = s.PutTrigger(ctx, "default", "calls", wire.TriggerSpec{Function: "echo", Async: true, Schema: []byte(`{"type":"object"}`)}, 0)
	s.must(err)
	refused(1<<30, wire.CodeTooLarge, "schema")
}

func TestPayloadOfUnknownLengthIsStreamed(t *testing.T) {
	t.Parallel()
	s := echoTenant(t)
	for _, size := range []int{10, 2 << 20} {
		id, err := s.InvokeAsync(t.Context(), &client.Call{Function: "echo", Open: zeros(size), Size: -1}, client.AsyncOptions{})
		s.must(err)
		if in := s.finished(id); in.InputSHA256 != fmt.Sprintf("%x", sha256.Sum256(make([]byte, size))) {
			t.Errorf("%d bytes: %+v", size, in)
		}
		var result bytes.Buffer
		s.must(s.InvocationResult(t.Context(), "default", id, &result))
		if result.Len() != size {
			t.Errorf("of %d bytes, %d came back", size, result.Len())
		}
	}
}

func TestCallsReadAndWriteObjectsWithTheCallersRights(t *testing.T) {
	t.Parallel()
	s := echoTenant(t)
	ctx := t.Context()
	etag := fmt.Sprintf("%x", md5.Sum(make([]byte, 100<<10))) //nolint:gosec // see above
	input := &wire.ObjectRef{Bucket: "input", Key: "a", ETag: etag}
	request := wire.Submissions{Key: "once", Calls: []wire.Submission{
		{ID: "good", ContentType: "image/png", Input: input, Output: &wire.ObjectRef{Bucket: "output", Key: "b"}},
		{ID: "missing", Input: &wire.ObjectRef{Bucket: "input", Key: "none"}, Output: &wire.ObjectRef{Bucket: "output", Key: "c"}},
		{ID: "bad-key", Input: input, Output: &wire.ObjectRef{Bucket: "output"}},
	}}

	token, err := s.CreateToken(ctx, wire.TokenRequest{Description: "it may not read", Scopes: []string{"invoke"}})
	s.must(err)
	cfg := client.DefaultConfig()
	cfg.Addresses = s.Addresses()
	cfg.Token = token.Secret
	limited, err := client.New(cfg)
	s.must(err)
	defer limited.Close()
	if _, err := limited.SubmitInvocations(ctx, "default", "echo", request); !errors.Is(err, client.ErrDenied) {
		t.Errorf("without the right to read: %v", err)
	}

	submitted, err := s.SubmitInvocations(ctx, "default", "echo", request)
	s.must(err)
	if len(submitted.Refused) != 1 || submitted.Refused[0].ID != "bad-key" {
		t.Errorf("refused %+v", submitted.Refused)
	}
	if in := s.finished("good"); in.Bytes != 100<<10 || in.Output == nil || *in.Output != (wire.ObjectRef{Bucket: "output", Key: "b", ETag: etag}) {
		t.Errorf("got %+v", in)
	}
	if in := s.finished("missing"); in.Status != wire.InvocationFailed || in.Attempts != 1 {
		t.Errorf("got %+v", in)
	}
	s.fails(limited.InvocationResult(ctx, "default", "good", io.Discard), "read it there")

	const key = "a b/ü:+?"
	id, err := s.InvokeAsync(ctx, &client.Call{Function: "echo", Body: []byte("hello")}, client.AsyncOptions{Output: &wire.ObjectRef{Bucket: "output", Key: key}})
	s.must(err)
	s.finished(id)
	var object bytes.Buffer
	s.must(s.GetObject(ctx, "default", "output", key, &object))
	page, err := s.Read(ctx, "default", "bucket", "output", client.ReadQuery{})
	s.must(err)
	if object.String() != "hello" || len(page.Items) != 2 {
		t.Errorf("the object has %q, and the bucket's events are %+v", object.String(), page.Items)
	}
}
