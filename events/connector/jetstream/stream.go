package jetstream

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/connector"
)

const (
	// queueReplicas is how many servers of a cluster store a queue, so that it outlasts the loss of one.
	queueReplicas = 3
	// maxQueueBytes is the size of a queue's stream if the account demands one, and minQueueBytes is
	// where Covey stops asking for less.
	maxQueueBytes, minQueueBytes = 1 << 30, 1 << 20
)

// createQueue creates the stream of a backed queue. It asks for less as long as the server names a limit,
// but for fewer replicas only from a server that is not in a cluster. A cluster that has no place for
// them may only be restarting a server, and the stream would keep the lower number for good.
func createQueue(ctx context.Context, js jetstream.JetStream, name string) (jetstream.Stream, error) {
	config := jetstream.StreamConfig{
		Name: name, Subjects: []string{"covey." + name}, Retention: jetstream.WorkQueuePolicy, Discard: jetstream.DiscardNew, Duplicates: events.DedupWindow, Replicas: queueReplicas,
	}
	for {
		stream, err := js.CreateStream(ctx, config)
		code := codeOf(err)
		// An account with limits for each number of replicas is checked first, even by a single server.
		standalone := code == codeNotClustered || code == codeNoTier && js.Conn().ConnectedClusterName() == ""
		switch {
		case standalone && config.Replicas > 1:
			config.Replicas = 1
		case code == codeInvalidStream && config.Duplicates != 0:
			config.Duplicates = 0
		case code == codeMaxBytesRequired && config.MaxBytes == 0:
			config.MaxBytes = maxQueueBytes
		case code != 0 && config.MaxBytes > minQueueBytes: // the account or the server has less room
			config.MaxBytes /= 4
		case config.Replicas > 1 && (code == codeNoPeers || code == codeServerFull || code == codeNoTier):
			return nil, connector.Explain(fmt.Errorf("the cluster cannot give it %d replicas: %w", config.Replicas, err),
				"try again when all servers run, or create a stream with fewer replicas yourself, and name it with remote")
		case code != 0:
			return nil, connector.Explain(err, "create a stream that fits the server's limits, and name it with remote")
		default:
			return stream, err
		}
	}
}
