package node

import (
	"context"
	"net/http"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/events/table"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/api"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/api/aws/sqs"
	"github.com/covey-dev/covey/node/api/hostcall"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
	"github.com/covey-dev/covey/plugins"
)

// openHostCalls makes what serves functions that ask something of the platform.
func (n *Node) openHostCalls(context.Context) error {
	publisher := publish.New(n.events, contentStore{n.blobs}, control{n.cluster}, n.cfg.Clock)
	objects := bucket.New(n.events, n.blobs, n.cfg.Clock)
	services, err := n.functionServices(publisher, objects)
	if err != nil {
		return err
	}
	n.hostCalls, err = hostcall.New(hostcall.Config{
		Invoker: n.path, Calls: n.async, Publisher: publisher, Tables: table.New(n.events, n.cfg.Clock), Buckets: objects,
		View: n.cluster.View, Services: services, MaxBody: n.cfg.MaxBody,
	})
	return err
}

// functionServices are those of awsServices for functions, which are known by their
// connection: signatures are passed over.
func (n *Node) functionServices(publisher *publish.Publisher, objects *bucket.Store) (map[string]http.Handler, error) {
	s3Service, err := s3.New(s3.Config{
		Objects: objects, Buckets: s3.Sources{Control: control{n.cluster}}, Patience: api.DefaultConfig().BodyTimeout, Logger: n.log,
		Admit: func(r *http.Request) (auth.Principal, *sigv4.Body, error) {
			return hostcall.Principal(r.Context()), sigv4.UnsignedBody(r), nil
		},
	})
	if err != nil {
		return nil, err
	}
	sqsService, err := sqs.New(sqs.Config{
		Queues: n.events, Publisher: publisher, View: n.cluster.View, Clock: n.cfg.Clock, Logger: n.log,
		Admit: func(r *http.Request, _ string, read func() ([]byte, error)) (auth.Principal, []byte, error) {
			body, err := read()
			return hostcall.Principal(r.Context()), body, err
		},
	})
	if err != nil {
		return nil, err
	}
	return map[string]http.Handler{sigv4.ServiceS3: s3Service, sqs.Service: sqsService}, nil
}

// hostCall is the executor's way there: it is opened before what serves the calls.
func (n *Node) hostCall(ctx context.Context, caller executor.Key, call *plugins.HostCall) (*plugins.HostReply, error) {
	return n.hostCalls.Serve(ctx, caller, call)
}
