package e2e

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/e2e/ledger"
	"github.com/covey-dev/covey/test/testenv"
)

// TestDeployOutlivesTheNodeThatTookIt kills a node as soon as it acknowledges a deploy.
// The function must run elsewhere.
func TestDeployOutlivesTheNodeThatTookIt(t *testing.T) {
	t.Parallel()
	rounds := 3
	if testenv.Soak() {
		rounds = 100
	}
	c := newCluster(t, 3)
	c.awaitHealthy(3, formTime)
	for round := range rounds {
		receiver := c.nodes[round%len(c.nodes)]
		spec := wire.FunctionSpec{Env: map[string]string{"ROUND": time.Now().String()}}
		v := c.deploy("noted", spec, receiver)
		receiver.kill()
		// Every surviving node must find the version and its code, given a client that
		// retries as instructed.
		for _, n := range c.up() {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			await(t, 10*time.Second, "version on "+n.name, func() error {
				_, err := c.once(n).Invoke(ctx, &client.Call{
					Function: "noted", Qualifier: strconv.FormatUint(v.Number, 10), Body: []byte(`{"op":"` + ledger.OpNote + `"}`),
				})
				return err
			})
			cancel()
		}
		receiver.start()
		c.awaitHealthy(3, 30*time.Second)
	}
}
