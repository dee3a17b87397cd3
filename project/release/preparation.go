package release

import (
	"context"
	"sync"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
)

// preparationPoll is how often a deploy that waits asks what the nodes are doing.
const preparationPoll = 5 * time.Second

// showPreparations reports the progress of the nodes that prepare the code of some functions, until stop is called.
func (r *Release) showPreparations(ctx context.Context, functions ...string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var polling sync.WaitGroup
	polling.Go(func() {
		said := map[[2]string]string{} // by function and node
		for backoff.Sleep(ctx, preparationPoll) {
			for _, name := range functions {
				nodes, _ := r.Client.Preparations(ctx, r.App, name) // the deploy does not depend on it
				for _, at := range nodes {
					if key := [2]string{name, at.Node}; said[key] != at.Progress {
						said[key] = at.Progress
						r.about(name).Say("preparing the code on %s: %s", at.Name, at.Progress)
					}
				}
			}
		}
	})
	return func() {
		cancel()
		polling.Wait()
	}
}
