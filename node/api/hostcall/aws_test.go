package hostcall

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/bucket/buckettest"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/blob"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/testenv"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/api/aws/sqs"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest"
	"github.com/covey-dev/covey/plugins/runtime/lambda"
)

// envRuntime makes the test binary act as the lambda runtime.
const envRuntime = "COVEY_TEST_LAMBDA"

func TestMain(m *testing.M) {
	if os.Getenv(envRuntime) != "" {
		lambda.Main()
	}
	os.Exit(m.Run())
}

// buckets serves the fixture's fixed set of buckets.
type buckets struct {
	s3.Buckets
	view func() *state.View
}

func (b buckets) Has(_ context.Context, app, name string) (bool, error) {
	return b.view().Source(state.SourceKey{Kind: state.BucketSource, App: state.AppName(app), Name: name}) != nil, nil
}

// services returns the AWS services, which identify callers by their connection.
func (n *fixture) services() map[string]http.Handler {
	objects, err := s3.New(s3.Config{
		Objects: n.cfg.Buckets, Buckets: buckets{view: n.cfg.View}, IdleTimeout: time.Minute,
		Admit: func(r *http.Request) (auth.Principal, *sigv4.Body, error) {
			return Principal(r.Context()), sigv4.UnsignedBody(r), nil
		},
	})
	if err != nil {
		n.t.Fatal(err)
	}
	server, err := aws.NewServer(zerolog.Nop(), prometheus.NewRegistry(), sqs.New(n.plane, publish.New(n.plane, noBlobs{}, n.store, clock.System{}), n.store))
	if err != nil {
		n.t.Fatal(err)
	}
	return server.Mount(aws.Mux{sigv4.ServiceS3: objects}, func(r *http.Request, _ string, read func() ([]byte, error)) (auth.Principal, []byte, error) {
		body, err := read()
		return Principal(r.Context()), body, err
	})
}

// TestIntegrationFunctionsWrittenForAWSFindTheirServices runs a function that uses boto3, in the
// runtime's own process.
func TestIntegrationFunctionsWrittenForAWSFindTheirServices(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "/usr/bin/python3", "-c", "import boto3")
	n := open(t)
	n.cfg.Services = n.services()
	code, err := filepath.Abs("testdata/boto3")
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	target := plugintest.ProcessTarget(plugintest.Process{
		Command: []string{os.Args[0]},
		Env:     []string{envRuntime + "=1", "PATH=" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + home},
		Setup:   &plugins.Setup{Code: code, Handler: "lambda_function.lambda_handler"},
	})
	f := target.Start(t, plugintest.Options{Host: func(ctx context.Context, call *plugins.HostCall) (*plugins.HostReply, error) {
		call.Depth = depth
		return n.Serve(ctx, executor.Key{App: "shop", Function: "f", Version: 1}, call)
	}})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	call := &plugins.Call{Body: []byte("{}")}
	call.RequestID, call.Attempt = "r", 1
	reply, err := f.Invoke(ctx, call)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Release()
	var got map[string]any
	if err := json.Unmarshal(reply.Body, &got); err != nil {
		t.Fatal(err)
	}
	want := map[string]any{
		"part": "2345", "size": 10000.0, "type": "text/plain", "note": "x", "keys": []any{"a b/grün+1.txt"},
		"missing": "NoSuchKey", "foreign": "NoSuchBucket", "error": "Handled NoWings", "later": 202.0,
		"message": "one egg",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the function saw (-want +got):\n%s", diff)
	}
	if len(n.calls) != 1 || n.calls[0].App != "shop" || n.calls[0].Depth != depth+1 {
		t.Errorf("accepted %+v", n.calls)
	}
	changes, err := n.plane.Read(t.Context(), &eventspb.ReadRequest{Stream: "bucket/shop/pictures", Max: 1})
	if err != nil || len(changes.GetRecords()) != 1 || changes.GetRecords()[0].GetMessage().GetAttributes()[events.AttrDepth] != "4" {
		t.Errorf("the new object is told as %v, %v", changes, err)
	}
}

// torn is a blob store whose reads fail partway through.
type torn struct{ *buckettest.Blobs }

func (b torn) Stream(ctx context.Context, d blob.Digest, offset int64) (io.ReadCloser, error) {
	r, err := b.Blobs.Stream(ctx, d, offset)
	return io.NopCloser(io.MultiReader(io.LimitReader(r, 300<<10), iotest.ErrReader(blob.ErrNotFound))), err
}

func TestAnObjectThatBreaksOffIsTheFunctionsErrorAlone(t *testing.T) {
	t.Parallel()
	n := open(t)
	n.cfg.Buckets = bucket.New(n.plane, torn{buckettest.NewBlobs()}, clock.System{})
	n.cfg.Services = n.services()
	n.must(frame.OpPut, "bucket/pictures/large", strings.Repeat("x", 1<<20))
	if reply, err := n.ask(frame.OpAWS, "GET /pictures/large", ""); err == nil {
		t.Errorf("half of the object passed for all of it: status %s, %d bytes", reply.Attributes.Get(frame.OptionStatus), len(reply.Body))
	}
}
