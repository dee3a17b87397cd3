package node

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/api"
	"github.com/covey-dev/covey/node/api/aws"
	"github.com/covey-dev/covey/node/api/aws/eventbridge"
	"github.com/covey-dev/covey/node/api/aws/kinesis"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/api/aws/sns"
	"github.com/covey-dev/covey/node/api/aws/sqs"
	"github.com/covey-dev/covey/node/api/aws/sts"
	"github.com/covey-dev/covey/node/api/hostcall"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/plugins"
)

// services are the data services that clients reach through the API, and functions through
// host calls.
type services struct {
	publisher *publish.Publisher
	buckets   *bucket.Store
	tables    *table.Store
	s3        *s3.Handler
	aws       *aws.Server
	signed    aws.Admit
}

func (n *Node) openServices(context.Context) (err error) {
	s := &n.services
	s.publisher = publish.New(n.events, contentStore{n.quotas}, control{n.cluster}, n.cfg.Clock)
	s.buckets = bucket.New(n.events, n.quotas, n.cfg.Clock)
	s.tables = table.New(n.events)
	requests := &auth.Verifier{
		Credentials: func() auth.Credentials { return n.credentials }, DayKey: n.keyring.DayKey, Clock: n.cfg.Clock,
	}
	s.s3, err = s3.New(s3.Config{
		Objects: s.buckets, Buckets: s3.Sources{Control: control{n.cluster}}, Admit: requests.Object,
		IdleTimeout: api.DefaultConfig().BodyTimeout, Logger: n.log, Registerer: n.registry,
	})
	if err != nil {
		return err
	}
	s.signed = requests.Signed
	s.aws, err = aws.NewServer(n.log, n.registry,
		eventbridge.New(s.publisher),
		kinesis.New(s.publisher),
		sns.New(s.publisher),
		sqs.New(n.events, s.publisher, control{n.cluster}),
		sts.New(),
	)
	return err
}

// forClients returns the AWS services of the API port, which authenticate every request.
func (s *services) forClients() aws.Mux {
	return s.aws.Mount(aws.Mux{sigv4.ServiceS3: s.s3}, s.signed)
}

// forFunctions returns the AWS services for host calls. A function's connection identifies
// it, so they ignore signatures.
func (s *services) forFunctions() aws.Mux {
	return s.aws.Mount(aws.Mux{
		sigv4.ServiceS3: s.s3.WithAdmit(func(r *http.Request) (auth.Principal, *sigv4.Body, error) {
			return hostcall.Principal(r.Context()), sigv4.UnsignedBody(r), nil
		}),
	}, func(r *http.Request, _ string, read func() ([]byte, error)) (auth.Principal, []byte, error) {
		body, err := read()
		return hostcall.Principal(r.Context()), body, err
	})
}

func (n *Node) openHostCalls(context.Context) (err error) {
	s := &n.services
	n.hostCalls, err = hostcall.New(hostcall.Config{
		Invoker: n.path, Calls: n.async, Publisher: s.publisher, Tables: s.tables, Buckets: s.buckets,
		View: n.cluster.View, Services: s.forFunctions(), MaxBody: n.cfg.MaxBody, Budget: n.budget,
	})
	return err
}

// hostCall forwards to the host call server, which is created after the executor.
func (n *Node) hostCall(ctx context.Context, caller executor.Key, call *plugins.HostCall) (*plugins.HostReply, error) {
	if n.cfg.BeforeHostCall != nil {
		n.cfg.BeforeHostCall(ctx, caller.App, call)
	}
	return n.hostCalls.Serve(ctx, caller, call)
}
