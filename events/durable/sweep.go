package durable

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
)

const (
	// sealTime is how long a version that is being pruned refuses new executions. By then every
	// node that can reach a quorum knows of its deletion.
	sealTime = time.Minute
	// stopConcurrency is how many executions are stopped at once. The broker batches their commits.
	stopConcurrency = 64
)

// Sweep prunes durable versions that have no open executions, and calls Reconcile, at each interval
// until ctx is done. It runs on the control leader. In a cluster without durable functions it is idle.
func (e *Engine) Sweep(ctx context.Context, interval time.Duration) {
	defer e.metrics.open.Reset()
	var idle *state.View // a view in which there was nothing to look after
	for failing := false; backoff.Sleep(ctx, interval); {
		view := e.cfg.Control.View()
		if idle != nil && view.SameFunctions(idle) {
			continue
		}
		durable := slices.DeleteFunc(view.StoredFunctions(""), func(f *state.Function) bool {
			return !slices.ContainsFunc(f.Versions, func(v *state.Version) bool { return v.Config.GetDurable() })
		})
		err := e.Reconcile(ctx, "")
		for _, f := range durable { // one function's failure must not hold up the others
			if pruneErr := e.prune(ctx, view, f); err == nil {
				err = pruneErr
			}
		}
		if err != nil && !failing && ctx.Err() == nil {
			e.log.Warn().Err(err).Msg("failed to sweep durable executions; retrying")
		}
		failing = err != nil
		if !failing && len(durable) == 0 {
			if left, _, err := e.queues(ctx, string(events.KindRun)+"/"); err == nil && len(left) == 0 {
				idle = view
				e.metrics.open.Reset()
			}
		}
	}
}

func sealKey(version uint64) string { return sealPrefix + strconv.FormatUint(version, 10) }

// prune deletes the surplus versions of a function that no open execution needs.
func (e *Engine) prune(ctx context.Context, view *state.View, f *state.Function) error {
	for _, v := range view.Surplus(f) {
		if f.Dormant() || !v.Config.GetDurable() {
			continue
		}
		err := e.IfUnused(ctx, v.Key, func(ctx context.Context) error {
			return e.cfg.Control.Submit(ctx, &clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{DeleteVersion: &clusterpb.DeleteVersion{
				Version: &clusterpb.VersionRef{App: string(f.App), Function: string(f.Name), Version: uint64(v.Key.Number)},
			}}})
		})
		if err != nil && !errors.Is(err, ErrInUse) {
			return fmt.Errorf("prune %s: %w", v.Key, err)
		}
	}
	return nil
}

// IfUnused calls remove to delete a version, while no execution can start on it. It returns ErrInUse
// instead if the version has open executions.
func (e *Engine) IfUnused(ctx context.Context, key state.VersionKey, remove func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(events.WithoutQuota(ctx), sealTime/2)
	defer cancel()
	f := Ref{App: string(key.App), Function: string(key.Function)}
	version := uint64(key.Number)
	unused := func() error {
		page, err := e.cfg.Broker.Range(ctx, &eventspb.RangeRequest{Keyspace: openKeyspace(f.App), Prefix: openPrefix(f.Function, version), Max: 1})
		if len(page.GetItems()) > 0 {
			return ErrInUse
		}
		return err
	}
	if err := unused(); err != nil {
		return err
	}
	seal := &eventspb.Put{Keyspace: f.keyspace(), Key: sealKey(version), TtlMs: sealTime.Milliseconds()}
	if _, err := e.cfg.Broker.Commit(ctx, &eventspb.Txn{Puts: []*eventspb.Put{seal}}); err != nil {
		return err
	}
	err := unused() // one may have started before the seal
	if err == nil {
		err = remove(ctx)
	}
	if _, refused := errors.AsType[*state.RefusalError](err); refused || errors.Is(err, ErrInUse) {
		_, _ = e.cfg.Broker.Commit(ctx, &eventspb.Txn{Deletes: []*eventspb.Delete{{Keyspace: seal.Keyspace, Key: seal.Key}}}) // or it expires
	}
	return err
}

// Reconcile stops the open executions whose version has been deleted or whose function a release
// has removed, which also tells their callers. It then drops all executions of deleted functions,
// and the dead letters of expired ones. An empty app stands for all.
func (e *Engine) Reconcile(ctx context.Context, app string) error {
	prefix := string(events.KindRun) + "/"
	if app != "" {
		prefix += app + "/"
	}
	functions, queues, err := e.queues(ctx, prefix)
	if err != nil {
		return err
	}
	totals := map[string]uint64{}
	var open []index
	for _, f := range slices.CompactFunc(slices.Clone(functions), func(a, b Ref) bool { return a.App == b.App }) {
		found, total, err := e.openVersions(ctx, f.App, "")
		open = append(open, found...)
		if err != nil {
			return err
		}
		totals[f.App] = total
	}
	if app == "" {
		e.metrics.setOpen(totals)
	}
	if len(functions) == 0 {
		return nil
	}
	view, err := e.cfg.Control.Consistent(ctx) // after the reads, so whatever it lacks has been deleted
	if err != nil {
		return err
	}
	for _, i := range open {
		if key := versionKey(i.function.App, i.function.Function, i.version); callable(view, key) == nil {
			if err := e.stopAll(ctx, i, key); err != nil {
				return fmt.Errorf("stop the executions of %s: %w", key, err)
			}
		}
	}
	for n, f := range functions { // one function's failure must not hold up the others
		var failure error
		if view.StoredFunction(versionKey(f.App, f.Function, 0).FunctionKey()) == nil {
			failure = e.drop(ctx, f, queues[n])
		} else if queues[n].GetDead() > 0 {
			failure = e.purgeExpired(ctx, f)
		}
		if err == nil {
			err = failure
		}
	}
	return err
}

// stopAll stops the open executions of a version, unless a rollback brings it back meanwhile.
func (e *Engine) stopAll(ctx context.Context, i index, key state.VersionKey) error {
	why := &Failure{Type: "FunctionDeleted", Message: key.String() + " was deleted while the execution was open"}
	for p := (Paging{Reverse: true}); ; {
		batch, _, err := e.merge(ctx, []index{i}, p)
		if len(batch) == 0 {
			return err
		} else if view, err := e.cfg.Control.Consistent(ctx); err != nil || callable(view, key) != nil {
			return err
		}
		stops, ctx := errgroup.WithContext(ctx)
		stops.SetLimit(stopConcurrency)
		for _, l := range batch {
			p.Marker = l.ID
			stops.Go(func() error {
				_, err := e.Stop(ctx, l.Ref, why)
				return orUnknown(err, nil)
			})
		}
		if err := stops.Wait(); err != nil {
			return err
		}
	}
}

// drop removes all that a function has, unless an execution has started since its run queue was read.
func (e *Engine) drop(ctx context.Context, f Ref, run *eventspb.QueueInfo) error {
	drops := []*eventspb.Drop{{Queue: run.GetQueue(), Keyspace: f.keyspace()}, {Queue: f.name(events.KindTimer)}, {Queue: f.name(events.KindChain)}}
	_, calls, err := e.queues(ctx, events.ChainTo(f.App, f.Function, ""))
	if err != nil {
		return err
	}
	for _, q := range calls {
		drops = append(drops, &eventspb.Drop{Queue: q.GetQueue()})
	}
	_, err = e.cfg.Broker.Commit(ctx, &eventspb.Txn{
		Conditions: []*eventspb.Condition{{Keyspace: run.GetQueue(), Test: &eventspb.Condition_Newest{Newest: run.GetNewest()}}},
		Drops:      drops,
	})
	if isConflict(err) {
		return nil // the next sweep decides
	}
	return err
}
