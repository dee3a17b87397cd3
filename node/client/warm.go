package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
)

// warmPollInterval is how often WarmUp checks progress.
const warmPollInterval = 200 * time.Millisecond

// ErrNotWarm means that a version's instances failed to start or did not start in time.
var ErrNotWarm = errors.New("the version does not get ready")

// WarmUp starts instances of a version ahead of traffic and waits until they are ready.
// It passes each report to progress, which may be nil. It returns [ErrNotWarm] as soon
// as a node cannot start its instances or ctx is done.
func (c *Client) WarmUp(ctx context.Context, app, name string, version uint64, in wire.WarmRequest, progress func(*wire.WarmReport)) error {
	path := functionPath(app, name, "versions", strconv.FormatUint(version, 10), "warm") + "?consistent=true"
	tick := time.NewTicker(warmPollInterval)
	defer tick.Stop()
	var last wire.WarmReport
	for {
		var report wire.WarmReport
		err := c.fetch(ctx, http.MethodPost, path, in, &report, true)
		switch {
		case err != nil && ctx.Err() != nil:
			return fmt.Errorf("%w in time: %s: %w", ErrNotWarm, describeUnready(last.Nodes), ctx.Err())
		case err != nil:
			return err
		}
		last, in.Nodes = report, report.Nodes
		if progress != nil {
			progress(&report)
		}
		switch {
		case report.Ready:
			return nil
		case report.Failed:
			return fmt.Errorf("%w: %s", ErrNotWarm, describeUnready(report.Nodes))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%w in time: %s: %w", ErrNotWarm, describeUnready(last.Nodes), ctx.Err())
		case <-tick.C:
		}
	}
}

// describeUnready describes the nodes that still lack instances.
func describeUnready(nodes []wire.WarmNode) string {
	if len(nodes) == 0 {
		return "no live node may run it"
	}
	var missing []string
	for _, at := range nodes {
		if at.Ready >= at.Wanted {
			continue
		}
		name, why := at.Name, at.Problem
		if name == "" {
			name = at.Node
		}
		if why == "" {
			why = "still starting"
		}
		missing = append(missing, fmt.Sprintf("%s has %d of %d instances: %s", name, at.Ready, at.Wanted, why))
	}
	return strings.Join(missing, "; ")
}
