package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/rpcwait"
)

const (
	// renewEvery is the lease renewal interval.
	renewEvery = servedLease / 4
	// leaseSlack is added to the leader's wait time to get the client's timeout.
	leaseSlack = 5 * time.Second
	// abandonTimeout limits the attempt to hand back the leases of a cancelled request.
	abandonTimeout = time.Second
)

// AdmitFunc may refuse a transaction that adds data. Deletes and settlements bypass it.
// The client calls done once the transaction has completed.
type AdmitFunc func(ctx context.Context, txn *eventspb.Txn) (done func(), err error)

// Client sends a node's requests to the current leader. It is safe for concurrent use.
type Client struct {
	finder *finder
	held   *localLeases
	log    zerolog.Logger
	// Settlements are batched separately so that producers cannot delay consumers.
	settles, others *commitClient
}

var (
	_ events.Log       = (*Client)(nil)
	_ events.Store     = (*Client)(nil)
	_ events.Inspector = (*Client)(nil)
)

func newClient(b *Broker) *Client {
	f := &finder{broker: b}
	return &Client{finder: f, held: newLocalLeases(), log: b.log, settles: newCommitClient(f), others: newCommitClient(f)}
}

// close cancels pending commits.
func (c *Client) close() {
	c.settles.close()
	c.others.close()
}

// Commit implements events.Store.
func (c *Client) Commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	out, err := c.commit(ctx, txn)
	if err != nil {
		return nil, fmt.Errorf("commit events: %w", err)
	}
	return out, nil
}

// commit sends a transaction. If that may add a message's successor, it tries that first.
func (c *Client) commit(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if next := events.AsSuccessor(ctx, txn); next != nil {
		out, err := c.send(ctx, next)
		if _, taken := errors.AsType[*events.ConditionError](err); !taken {
			return out, err
		}
	}
	return c.send(ctx, txn)
}

// send sends a transaction and stops tracking the leases that it settled.
func (c *Client) send(ctx context.Context, txn *eventspb.Txn) (*eventspb.Outcome, error) {
	if len(txn.GetFeeds())+len(txn.GetTrims()) > 0 {
		return nil, fmt.Errorf("%w: only the leader may feed or trim", events.ErrInvalid)
	}
	events.AddCause(ctx, txn)
	c.adaptSettles(ctx, txn.GetSettles())
	if err := c.adaptToCluster(ctx, txn); err != nil {
		return nil, err
	}
	size, features, err := measure(txn)
	if err != nil {
		return nil, err
	}
	if err := c.finder.broker.cfg.RequireFeatures(ctx, features); err != nil {
		return nil, err
	}
	committer := c.others
	if freesSpace([]*eventspb.Txn{txn}) {
		committer = c.settles
	} else if admit := c.finder.broker.cfg.Admit; admit != nil {
		done, err := admit(ctx, txn)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	if check := c.finder.broker.cfg.CheckUploads; check != nil {
		if err := check(ctx, txn); err != nil {
			return nil, err
		}
	}
	grants := c.held.grants.Load()
	out, err := committer.send(ctx, txn, size)
	settles := txn.GetSettles()
	switch {
	case err == nil:
		for _, s := range settles {
			c.held.dropUpTo(grants, context.Canceled, s.GetLease())
		}
	case len(settles) == 1 && errors.Is(err, events.ErrLeaseLost): // of several leases, the others may still be valid
		c.held.drop(events.ErrLeaseLost, settles[0].GetLease())
	}
	return out, err
}

// Append implements events.Log.
func (c *Client) Append(ctx context.Context, messages ...*eventspb.Append) ([]*eventspb.Receipt, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	out, err := c.commit(ctx, &eventspb.Txn{Appends: messages})
	if err != nil {
		return nil, fmt.Errorf("append events: %w", err)
	}
	return out.GetReceipts(), nil
}

// Settle implements events.Log.
func (c *Client) Settle(ctx context.Context, settles ...*eventspb.Settle) error {
	if len(settles) == 0 {
		return nil
	}
	if _, err := c.commit(ctx, &eventspb.Txn{Settles: settles}); err != nil {
		return fmt.Errorf("settle messages: %w", err)
	}
	return nil
}

// Lease implements events.Log.
func (c *Client) Lease(ctx context.Context, req *eventspb.LeaseRequest) ([]*events.Work, error) {
	wait := min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait)
	served := req.GetQueue() == ""
	var id atomic.Uint64 // of the latest attempt
	var begun atomic.Pointer[time.Time]
	waiting, cancel := rpcwait.WithTimeout(ctx, wait+leaseSlack, func() {
		if served {
			begun.Store(new(time.Now()))
			c.held.expect(id.Load())
		}
	})
	defer cancel()
	var works []*events.Work
	err := c.finder.poll(waiting, func(attempt context.Context, leader eventspb.EventsClient) error {
		req := proto.CloneOf(req)
		sent := time.Now()
		req.Id = rand.Uint64()
		id.Store(req.GetId())
		res, err := leader.Lease(attempt, req)
		if err == nil && served {
			sent = renewIfOld(attempt, leader, res, sent)
		}
		if err == nil {
			works = c.held.accept(res, sent, served)
		}
		granted := c.held.arriving.CompareAndSwap(req.GetId(), 0)
		for i := 0; granted && i < len(works); i++ {
			works[i].Transit = time.Since(*begun.Load())
		}
		draining := served && errors.Is(ctx.Err(), context.Canceled)
		if err != nil && (granted || draining) {
			// The leader may already have granted leases. Hand them back, or else they expire.
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abandonTimeout)
			defer cancel()
			_, _ = leader.Renew(ctx, &eventspb.RenewRequest{Abandoned: req.GetId()})
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("lease messages: %w", err)
	}
	return works, nil
}

// renewIfOld renews the leases of a response that was long on its way, and returns the time from which they count.
func renewIfOld(ctx context.Context, leader eventspb.EventsClient, res *eventspb.LeaseResponse, sent time.Time) time.Time {
	waited := time.Duration(res.GetWaitedMs()) * time.Millisecond
	if time.Since(sent)-waited < renewEvery {
		return sent
	}
	var leases []*eventspb.Lease
	for _, b := range res.GetBatches() {
		for _, d := range b.GetDeliveries() {
			leases = append(leases, d.GetLease())
		}
	}
	if leases == nil {
		return sent
	}
	again := time.Now()
	if renewed, err := leader.Renew(ctx, &eventspb.RenewRequest{Leases: leases}); err != nil || len(renewed.GetLost()) > 0 {
		return sent
	}
	res.WaitedMs = 0
	return again
}

// Extend implements events.Log.
func (c *Client) Extend(ctx context.Context, lease *eventspb.Lease, timeout time.Duration) error {
	until := time.Now().Add(timeout)
	res, err := c.renew(ctx, &eventspb.RenewRequest{Leases: []*eventspb.Lease{lease}, LeaseMs: max(timeout.Milliseconds(), 1)})
	if err == nil && len(res.GetLost()) > 0 {
		err = events.ErrLeaseLost
	}
	if err != nil {
		return fmt.Errorf("extend lease: %w", err)
	}
	c.held.extend(lease, until)
	return nil
}

// Vacate tells the leader that the calls of some leases have ended, so that this node may lease others while it
// stores their outcomes. The leases stay valid. After an error, the next leases only come later.
func (c *Client) Vacate(ctx context.Context, leases ...*eventspb.Lease) error {
	_, err := ask(ctx, c, "vacate leases", eventspb.EventsClient.Renew, &eventspb.RenewRequest{Vacated: leases})
	return err
}

func (c *Client) renew(ctx context.Context, req *eventspb.RenewRequest) (res *eventspb.RenewResponse, err error) {
	err = c.finder.call(ctx, func(ctx context.Context, leader eventspb.EventsClient) (err error) {
		res, err = leader.Renew(ctx, req)
		return err
	})
	return res, err
}

// renewLoop renews this node's leases until ctx is done. An idle node sends no
// requests.
func (c *Client) renewLoop(ctx context.Context) {
	for ctx.Err() == nil {
		grants := c.held.grants.Load()
		leases, others := c.held.renewals()
		if len(leases) == 0 && !others && c.held.arriving.Load() == 0 {
			select {
			case <-c.held.wake:
			case <-ctx.Done():
				return
			}
		}
		// A request to a dead leader can hang until an exclusive lease has almost expired, so a
		// new leader cancels this round and the next one starts at once.
		elected, _ := c.held.election()
		round, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(elected, cancel)
		if len(leases) > 0 || c.held.arriving.Load() != 0 {
			c.renewAll(round, leases, grants)
		}
		backoff.Sleep(round, renewEvery)
		if leaderChanged := !stop(); leaderChanged {
			_, leader := c.held.election()
			c.finder.last.Store(&leader)
		}
		cancel()
	}
}

// renewAll renews all leases in one request and revokes the tasks that were lost or
// cancelled. It spares the grants after the given one, because a released message may have come back meanwhile.
func (c *Client) renewAll(ctx context.Context, leases []*eventspb.Lease, grants uint64) {
	ctx, cancel := context.WithTimeout(ctx, servedLease)
	defer cancel()
	sent := time.Now()
	res, err := c.renew(ctx, &eventspb.RenewRequest{Leases: leases, Arriving: c.held.arriving.Load()})
	if err != nil {
		// Keep processing: the next leader will ask for this node's leases. Exclusive leases have
		// their own timers, which revoke them.
		c.log.Debug().Err(err).Msg("failed to renew leases")
		return
	}
	c.held.dropUpTo(grants, events.ErrLeaseLost, res.GetLost()...)
	c.held.cancel(res.GetCancelled()...)
	c.held.confirm(sent, leases)
}

// Read implements events.Log.
func (c *Client) Read(ctx context.Context, req *eventspb.ReadRequest) (res *eventspb.ReadResponse, err error) {
	ctx, cancel := rpcwait.WithTimeout(ctx, min(time.Duration(req.GetWaitMs())*time.Millisecond, events.MaxWait)+callTimeout, nil)
	defer cancel()
	err = c.finder.poll(ctx, func(ctx context.Context, leader eventspb.EventsClient) (err error) {
		res, err = leader.Read(ctx, req)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read stream %s: %w", events.Plain(req.GetStream()), err)
	}
	return res, nil
}

// Get implements events.Store.
func (c *Client) Get(ctx context.Context, keyspace, key string) (*eventspb.Item, error) {
	req := &eventspb.GetRequest{Keyspace: keyspace, Key: key}
	res, err := ask(ctx, c, "get item of "+events.Plain(keyspace), eventspb.EventsClient.Get, req)
	return res.GetItem(), err
}

// GetMany reads items from one version of the store, with an empty Item for a missing one. It
// returns only the first ones if all would exceed events.MaxGetBytes. names must not be empty.
func (c *Client) GetMany(ctx context.Context, names []*eventspb.ItemName) ([]*eventspb.Item, error) {
	res, err := ask(ctx, c, "get items", eventspb.EventsClient.Get, &eventspb.GetRequest{Names: names})
	return res.GetItems(), err
}

// AwaitDelete blocks until an item does not exist or ctx is done. It notices a Delete at once, and
// an expiry or a Drop within events.MaxWait.
func (c *Client) AwaitDelete(ctx context.Context, keyspace, key string) error {
	for exists := true; exists; {
		round, cancel := context.WithTimeout(ctx, events.MaxWait+callTimeout)
		err := c.finder.poll(round, func(ctx context.Context, leader eventspb.EventsClient) error {
			res, err := leader.Get(ctx, &eventspb.GetRequest{Keyspace: keyspace, Key: key, WaitMs: events.MaxWait.Milliseconds()})
			exists = res.GetItem() != nil
			return err
		})
		cancel()
		if err != nil {
			return fmt.Errorf("watch item of %s: %w", keyspace, err)
		}
	}
	return nil
}

// Range implements events.Store.
func (c *Client) Range(ctx context.Context, req *eventspb.RangeRequest) (*eventspb.RangeResponse, error) {
	return ask(ctx, c, "list items of "+events.Plain(req.GetKeyspace()), eventspb.EventsClient.Range, req)
}

// maxInspection limits the description of all queues and streams, which has no pages. It allows
// for as many sources, triggers and functions as a cluster may have, with the longest names.
const maxInspection = 64 << 20

// Inspect implements events.Inspector.
func (c *Client) Inspect(ctx context.Context, prefix string) (*eventspb.InspectResponse, error) {
	return ask(ctx, c, "inspect events", eventspb.EventsClient.Inspect, &eventspb.InspectRequest{Prefix: prefix}, grpc.MaxCallRecvMsgSize(maxInspection))
}

// InspectFailing is Inspect for all queues and streams, with [eventspb.QueueInfo.Failing].
func (c *Client) InspectFailing(ctx context.Context) (*eventspb.InspectResponse, error) {
	return ask(ctx, c, "inspect events", eventspb.EventsClient.Inspect, &eventspb.InspectRequest{Failing: true}, grpc.MaxCallRecvMsgSize(maxInspection))
}

// Announce describes one queue, or returns nil if it does not exist. If upcoming is set, the leader notes it for the metrics.
func (c *Client) Announce(ctx context.Context, queue string, upcoming *eventspb.Upcoming) (*eventspb.QueueInfo, error) {
	req := &eventspb.InspectRequest{Prefix: queue, Upcoming: upcoming}
	res, err := ask(ctx, c, "inspect queue", eventspb.EventsClient.Inspect, req, grpc.MaxCallRecvMsgSize(maxInspection))
	for _, q := range res.GetQueues() {
		if q.GetQueue() == queue {
			return q, nil
		}
	}
	return nil, err
}

// Sizes returns the bytes that an app stores, by queue, stream or keyspace name.
func (c *Client) Sizes(ctx context.Context, app string) (map[string]uint64, error) {
	req := &eventspb.InspectRequest{SizesOf: app}
	res, err := ask(ctx, c, "measure the storage of app "+app, eventspb.EventsClient.Inspect, req, grpc.MaxCallRecvMsgSize(maxInspection))
	return res.GetSizes(), err
}

// Browse implements events.Inspector.
func (c *Client) Browse(ctx context.Context, req *eventspb.BrowseRequest) (*eventspb.BrowseResponse, error) {
	return ask(ctx, c, "browse queue", eventspb.EventsClient.Browse, req)
}

// Cancel implements events.Inspector.
func (c *Client) Cancel(ctx context.Context, prefix, id string) (*eventspb.Stored, error) {
	res, err := ask(ctx, c, "cancel message", eventspb.EventsClient.Cancel, &eventspb.CancelRequest{Prefix: prefix, Id: id})
	return res.GetMessage(), err
}

// Referrers calls [store.Store.Referrers] on the leader.
func (c *Client) Referrers(ctx context.Context, req *eventspb.ReferrersRequest) (*eventspb.ReferrersResponse, error) {
	return ask(ctx, c, "find what references blobs", eventspb.EventsClient.Referrers, req)
}

// Blobs reports the hex SHA-256 of every blob that messages and items reference, and whether all
// those references are transient. After an error, the listing is incomplete.
func (c *Client) Blobs(ctx context.Context, found func(hex string, transient bool)) error {
	for after := ""; ; {
		res, err := ask(ctx, c, "list blobs of events", eventspb.EventsClient.Blobs, &eventspb.BlobsRequest{After: after})
		if err != nil || len(res.GetDigests()) == 0 {
			return err
		}
		transient := res.GetTransient()
		for i, digest := range res.GetDigests() {
			found(digest, i < len(transient) && transient[i])
			after = digest
		}
	}
}

// method is a method of eventspb.EventsClient.
type method[Req, Res any] func(eventspb.EventsClient, context.Context, Req, ...grpc.CallOption) (*Res, error)

// ask calls a method on the leader, with retries. It prefixes an error with doing.
func ask[Req, Res any](ctx context.Context, c *Client, doing string, call method[Req, Res], req Req, options ...grpc.CallOption) (res *Res, err error) {
	err = c.finder.call(ctx, func(ctx context.Context, leader eventspb.EventsClient) (err error) {
		res, err = call(leader, ctx, req, options...)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", doing, err)
	}
	return res, nil
}
