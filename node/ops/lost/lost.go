package lost

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/blob/clusterstore"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/broker"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
)

// discardConcurrency is how many entries are discarded at once. The broker batches their commits.
const discardConcurrency = 64

// Data lists and discards a running cluster's lost data. All its fields are required. It is safe
// for concurrent use, and its methods block while the leader counts the copies.
type Data struct {
	Cluster *cluster.Cluster
	Events  *broker.Broker
	Blobs   *clusterstore.Store
	// Record stores the list of some code's packages; see advisory.Scanner.
	Record func(context.Context, []*clusterpb.Artifact) (digest string, release func())
}

// List returns what no reachable node has.
func (d *Data) List(ctx context.Context) (wire.LostReport, error) {
	census, view, err := d.count(ctx)
	if err != nil {
		return wire.LostReport{}, err
	}
	report, err := Names(ctx, view, d.Events.Referrers, census.Absent)
	report.More = report.More || census.Lost+census.Unavailable > len(census.Absent)
	if census.Unavailable > 0 {
		report.Unreachable = unreachable(view, census)
	}
	return report, err
}

// Describe names what references some blobs.
func (d *Data) Describe(ctx context.Context, digests []blob.Digest) (names []string, _ error) {
	report, err := Names(ctx, d.Cluster.View(), d.Events.Referrers, digests)
	for _, item := range report.Items {
		names = append(names, item.String())
	}
	return names, err
}

func (d *Data) count(ctx context.Context) (blob.Census, *state.View, error) {
	census, err := d.Blobs.Copies(ctx, clusterstore.Exact)
	if err != nil {
		return census, nil, err
	}
	view, err := d.Cluster.Consistent(ctx)
	return census, view, err
}

func unreachable(view *state.View, census blob.Census) []string {
	if len(census.Unreachable) == 0 {
		return []string{"a node"} // it failed during the count
	}
	return view.NodeNames(census.Unreachable)
}

// Discard deletes the objects, messages, results and unused versions whose data is lost, and
// returns what it has kept. It refuses while the data is only unavailable.
func (d *Data) Discard(ctx context.Context) (wire.LostReport, error) {
	report := wire.LostReport{Items: []wire.LostData{}}
	census, view, err := d.count(ctx)
	if err != nil {
		return report, err
	} else if census.Unavailable > 0 {
		return report, errdefs.New(errdefs.ErrConflict, fmt.Sprintf("nothing was discarded, because %s may still have the data; "+
			"start it, or run `covey node delete` if it is gone for good", strings.Join(unreachable(view, census), " or ")))
	}
	entries, more, err := find(ctx, view, d.Events.Referrers, census.Absent)
	if err != nil {
		return report, err
	}
	report.More = more || census.Lost > len(census.Absent)
	var mu sync.Mutex
	discards, running := errgroup.WithContext(ctx)
	discards.SetLimit(discardConcurrency)
	for _, e := range entries {
		discards.Go(func() (err error) {
			if e.Remedy == "" {
				e.Remedy, err = d.discard(running, e)
			}
			mu.Lock()
			defer mu.Unlock()
			if e.Remedy != "" {
				report.Items = append(report.Items, e.LostData)
			} else if err == nil {
				report.Discarded++
			}
			return err
		})
	}
	if err := discards.Wait(); err != nil {
		return report, fmt.Errorf("after %d of %d were discarded: %w", report.Discarded, len(entries), err)
	}
	slices.SortFunc(report.Items, func(a, b wire.LostData) int { return strings.Compare(a.String(), b.String()) })
	_, err = d.Blobs.Copies(ctx, clusterstore.Exact) // for the status
	return report, err
}

// discard removes one entry, or says why it has kept it.
func (d *Data) discard(ctx context.Context, e entry) (remedy string, err error) {
	r := e.referrer
	txn := &eventspb.Txn{}
	switch {
	case e.Kind == kindPackages:
		digest, release := d.Record(ctx, e.version.Config.GetArtifacts())
		release()
		if digest != e.Digest {
			return "it cannot be made again; deploy other code and delete this version", nil
		}
		return "", nil
	case e.version != nil:
		key := e.version.Key
		err := d.Cluster.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{DeleteVersion: &clusterpb.DeleteVersion{
			Version: &clusterpb.VersionRef{App: string(key.App), Function: string(key.Function), Version: uint64(key.Number)},
		}}})
		if refusal, ok := errors.AsType[*state.RefusalError](err); ok {
			return refusal.Message, nil
		}
		return "", err
	case strings.HasPrefix(r.GetQueue(), string(events.KindChain)+"/"):
		return "an execution waits for it; stop the one that `covey status` names", nil
	case r.GetQueue() != "":
		txn.Purges = []*eventspb.Purge{{Queue: r.GetQueue(), Seqs: []uint64{r.GetNumber()}, Dead: r.GetDead()}}
	case r.GetStream() != "":
		txn.Forgets = []*eventspb.Forget{{Stream: r.GetStream(), Position: r.GetNumber()}}
	default:
		txn.Conditions = []*eventspb.Condition{{Keyspace: r.GetKeyspace(), Key: r.GetKey(), Test: &eventspb.Condition_Revision{Revision: r.GetNumber()}}}
		txn.Deletes = []*eventspb.Delete{{Keyspace: r.GetKeyspace(), Key: r.GetKey()}}
		if e.Kind == "object" {
			txn.Deletes[0].Emit = r.GetKeyspace()
		}
	}
	out, err := d.Events.Commit(ctx, txn)
	if _, changed := errors.AsType[*events.ConditionError](err); changed {
		return "it has been written again since", nil
	} else if err == nil && len(txn.Purges) > 0 && out.GetMoved() == 0 {
		return "it is being delivered; repeat the command once it is a dead letter", nil
	}
	return "", err
}
