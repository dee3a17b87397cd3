package node

import (
	"net/http"

	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/events/publish"
	"github.com/covey-dev/covey/node/api"
	"github.com/covey-dev/covey/node/api/aws/s3"
	"github.com/covey-dev/covey/node/api/aws/sqs"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/auth/sigv4"
)

// awsServices are the services of AWS's that the API port has besides Lambda.
func (n *Node) awsServices() (map[string]http.Handler, error) {
	requests := &auth.Requests{
		Known: func() auth.Known { return n.cluster.View() }, DayKey: n.keyring.DayKey, Clock: n.cfg.Clock,
	}
	objects, err := s3.New(s3.Config{
		Objects: bucket.New(n.events, n.blobs, n.cfg.Clock), Buckets: s3.Sources{Control: control{n.cluster}}, Admit: requests.Object,
		Patience: api.DefaultConfig().BodyTimeout, Logger: n.log, Registerer: n.registry,
	})
	if err != nil {
		return nil, err
	}
	queues, err := sqs.New(sqs.Config{
		Queues: n.events, Publisher: publish.New(n.events, contentStore{n.blobs}, control{n.cluster}, n.cfg.Clock), View: n.cluster.View,
		Admit: requests.Signed, Clock: n.cfg.Clock, Logger: n.log,
	})
	if err != nil {
		return nil, err
	}
	return map[string]http.Handler{sigv4.ServiceS3: objects, sqs.Service: queues}, nil
}
