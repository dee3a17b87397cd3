package gossip

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/logadapt"
	"github.com/covey-dev/covey/internal/wake"
)

const (
	// callsPerRound limits how many missing members are contacted per round.
	callsPerRound = 3
	// firstRejoin is the initial backoff between rejoin rounds. It doubles up to
	// Timings.Rejoin and resets when peers change.
	firstRejoin = time.Second
	// broadcastsMax limits the broadcast queue. Older changes are dropped, and
	// push/pull repairs the loss.
	broadcastsMax = 4096
)

// Peer is gossip's view of a node.
type Peer struct {
	ID      state.NodeID
	Boot    uint64
	Meta    *clusterpb.GossipMeta // Read-only.
	Address string                // Gossip address, host:port.
	Alive   bool
	Since   time.Time // When Alive last changed, by this process's clock.
}

// Gossip is a running memberlist. It is safe for concurrent use.
type Gossip struct {
	cfg   Config
	log   zerolog.Logger
	list  *memberlist.Memberlist
	queue *memberlist.TransmitLimitedQueue
	warm  *warmSets
	keys  *memberlist.Keyring
	// newKey carries keys to rotateKeys. rekeyed tells Run that one is in use, and has capacity 1.
	newKey  chan []byte
	rekeyed chan struct{}
	// address is the advertised address. It never changes.
	address string
	// signal wakes Run. It has capacity 1, so wake-ups coalesce.
	signal chan struct{}
	// met is closed by meet. Only Run's goroutine calls that.
	met chan struct{}
	// stopDial cancels outgoing connections.
	stopDial context.CancelFunc

	// generation is incremented whenever peers change.
	generation atomic.Uint64
	// alivePeers counts the live peers. It is written under mu.
	alivePeers atomic.Int64

	mu      sync.Mutex
	peers   map[state.NodeID]Peer
	running map[string]Peer // Every live boot, by memberlist name.
	changed bool

	// closeMu orders Leave and Close, because memberlist panics if it leaves after shutdown.
	closeMu sync.Mutex
	closed  bool
}

// New binds the gossip port and starts accepting peers; Run starts contacting them. The
// caller must call Close, optionally after Leave.
func New(cfg Config) (*Gossip, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	keys, err := memberlist.NewKeyring(nil, cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	dialCtx, stopDial := context.WithCancel(context.Background())
	g := &Gossip{
		cfg:      cfg,
		log:      cfg.Logger.With().Str("component", "gossip").Logger(),
		warm:     newWarmSets(cfg.ID, cfg.Boot),
		signal:   make(chan struct{}, 1),
		keys:     keys,
		newKey:   make(chan []byte),
		met:      make(chan struct{}),
		rekeyed:  make(chan struct{}, 1),
		stopDial: stopDial,
		peers:    map[state.NodeID]Peer{},
		running:  map[string]Peer{},
	}
	g.queue = newQueue(g.alive)
	mlConfig, err := g.memberlistConfig(dialCtx)
	if err != nil {
		stopDial()
		return nil, fmt.Errorf("start gossip on %s: %w", cfg.Bind, err)
	}
	if g.list, err = memberlist.Create(mlConfig); err != nil {
		stopDial()
		_ = mlConfig.Transport.Shutdown()
		return nil, fmt.Errorf("start gossip on %s: %w", cfg.Bind, err)
	}
	// Read it once, because memberlist keeps modifying the returned node.
	g.address = g.list.LocalNode().FullAddress().Addr
	return g, nil
}

// newQueue returns a broadcast queue that sends each change copies(n) times. memberlist
// sends RetransmitMult * ceil(log10(n)) copies, so the queue reports a fake node count
// that yields the desired number.
func newQueue(nodes func() int) *memberlist.TransmitLimitedQueue {
	return &memberlist.TransmitLimitedQueue{RetransmitMult: 2, NumNodes: func() int {
		fake := 5
		for range copies(nodes())/2 - 1 {
			fake *= 10
		}
		return fake
	}}
}

// copies returns how many times each node sends a change, rounded up to an even number.
// A node misses all copies with probability e^-copies, so with ln(nodes)+7 copies only
// one change in 1,000 misses any node and has to wait for push/pull. Another 10% covers
// packet loss.
func copies(nodes int) int {
	half := (math.Log(float64(max(nodes, 1))) + 7) * 1.1 / 2
	// 18 copies suffice for 10,000 nodes. More would overflow newQueue's fake count.
	return 2 * min(9, int(math.Ceil(half)))
}

func (g *Gossip) delegate() delegate { return delegate{g} }

// memberlistConfig builds the memberlist configuration and binds the port.
func (g *Gossip) memberlistConfig(dialCtx context.Context) (*memberlist.Config, error) {
	host, portText, err := net.SplitHostPort(g.cfg.Bind)
	if err != nil {
		return nil, err
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, fmt.Errorf("port %q is not a number", portText)
	}
	c := memberlist.DefaultLANConfig()
	// memberlist logs an error for each packet that it rejects, so a stranger could fill the disk.
	few := &zerolog.BurstSampler{Burst: 20, Period: time.Minute}
	c.Logger = logadapt.NewStandard(g.log.Sample(zerolog.LevelSampler{WarnSampler: few, ErrorSampler: few}), "memberlist")
	listen := g.cfg.Listen
	if listen == nil {
		listen = streamKey{g.keys}.listen
	}
	transport, bound, err := listen(dialCtx, host, port, c.Logger)
	if err != nil {
		return nil, err
	}
	c.Transport = transport
	c.BindAddr = host
	c.BindPort = bound
	c.AdvertisePort = c.BindPort
	if g.cfg.Advertise != "" {
		if c.AdvertiseAddr, c.AdvertisePort, err = resolveAdvertise(g.cfg.Advertise, c.BindPort); err != nil {
			_ = transport.Shutdown()
			return nil, err
		}
	}
	c.Name = nodeName(g.cfg.ID, g.cfg.Boot)
	c.Label = string(g.cfg.Cluster)
	c.Keyring = g.keys
	// Joins do not require a node name, because the caller cannot know the boot number;
	// NotifyAlive checks names instead. Compression gains nothing on small messages and
	// adds attack surface.
	c.EnableCompression = false
	c.Delegate = g.delegate()
	c.Events = g.delegate()
	c.Alive = g.delegate()
	t := g.cfg.Timings
	c.ProbeInterval = t.Probe
	c.ProbeTimeout = t.ProbeTimeout
	c.GossipInterval = t.Gossip
	c.PushPullInterval = t.PushPull
	c.GossipToTheDeadTime = t.PushPull
	// A clone can have the same name. Let the survivor take it over at its own address.
	c.DeadNodeReclaimTime = t.Probe
	c.TCPTimeout = t.TCP
	// With the default of 4, membership updates are sent only 8 times in clusters under
	// 100 nodes. They were missed so often that 99 nodes took minutes to converge.
	c.RetransmitMult = 6
	return c, nil
}

// resolveAdvertise resolves an address to an IP and port. Port 0 means the bound port.
func resolveAdvertise(address string, bound int) (string, int, error) {
	addr, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return "", 0, fmt.Errorf("resolve advertised address: %w", err)
	}
	if addr.IP == nil || addr.IP.IsUnspecified() {
		return "", 0, fmt.Errorf("advertised address %s has no host", address)
	}
	if addr.Port == 0 {
		addr.Port = bound
	}
	return addr.IP.String(), addr.Port, nil
}

// Ping sends one probe over UDP and waits up to Timings.ProbeTimeout for the answer.
func (g *Gossip) Ping(address string) error {
	to, err := net.ResolveUDPAddr("udp", address)
	if err == nil {
		_, err = g.list.Ping("", to) // without a name, any member at the address answers
	}
	return err
}

// Address returns the advertised host:port.
func (g *Gossip) Address() string { return g.address }

// AnnounceWarm tells peers whether a function is warm on this node.
func (g *Gossip) AnnounceWarm(function uint64, warm bool) {
	if m := g.warm.announce(function, warm); m != nil {
		g.broadcast(m)
	}
}

// Peers returns all other nodes that gossip has seen, keyed by ID.
func (g *Gossip) Peers() map[state.NodeID]Peer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.peers)
}

// Peer returns gossip's view of one node.
func (g *Gossip) Peer(id state.NodeID) (Peer, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p, ok := g.peers[id]
	return p, ok
}

// Generation changes whenever Peers does.
func (g *Gossip) Generation() uint64 { return g.generation.Load() }

// Run delivers changes to the callbacks and contacts missing members until ctx is done.
// It leaves memberlist running, so that the node can still call Leave.
func (g *Gossip) Run(ctx context.Context) error {
	var rotating sync.WaitGroup
	defer rotating.Wait()
	rotating.Go(func() { g.rotateKeys(ctx) })
	wait := backoff.New(2*firstRejoin, g.cfg.Timings.Rejoin)
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-g.signal:
			if g.dispatch() {
				wait.Reset()
			}
		case <-g.rekeyed: // a node that missed a rotation can only now reach the others
			timer.Reset(0)
		case <-timer.C:
			g.forgetRemoved()
			g.rejoin(ctx)
			g.meet()
			timer.Reset(wait.Next())
		}
	}
}

// Met returns a channel that is closed once the callbacks have got what the first reachable member knows,
// or once Run has tried in vain to reach one.
func (g *Gossip) Met() <-chan struct{} { return g.met }

func (g *Gossip) meet() {
	select {
	case <-g.met:
	default:
		g.dispatch()
		close(g.met)
	}
}

// dispatch delivers pending changes and reports whether peers changed.
func (g *Gossip) dispatch() bool {
	g.mu.Lock()
	peers := g.changed
	g.changed = false
	g.mu.Unlock()
	if peers && g.cfg.OnPeers != nil {
		g.cfg.OnPeers()
	}
	if g.cfg.OnWarm != nil {
		g.warm.drain(g.cfg.OnWarm)
	} else {
		g.warm.drain(func(state.NodeID, uint64, bool) {})
	}
	return peers
}

// rejoin contacts the seeds and a few known members while any appear to be down.
func (g *Gossip) rejoin(ctx context.Context) {
	peers := g.Peers()
	var absent []string
	for id, addresses := range g.cfg.Known() {
		if p, ok := peers[id]; id != g.cfg.ID && (!ok || !p.Alive) {
			absent = append(absent, addresses...)
			if ok {
				absent = append(absent, p.Address)
			}
		}
	}
	slices.Sort(absent)
	absent = slices.Compact(absent)
	rand.Shuffle(len(absent), func(i, j int) { absent[i], absent[j] = absent[j], absent[i] })
	if len(absent) == 0 {
		return
	}
	for _, address := range slices.Concat(g.cfg.Seeds, absent[:min(callsPerRound, len(absent))]) {
		if ctx.Err() != nil {
			return
		}
		if _, err := g.list.Join([]string{address}); err != nil {
			g.log.Debug().Err(err).Str("peer", address).Msg("failed to contact missing member")
		} else if address != g.address {
			g.meet()
		}
	}
}

// forgetRemoved drops peers that are no longer admitted.
func (g *Gossip) forgetRemoved() {
	for id := range g.Peers() {
		if g.cfg.Admit(id) == nil {
			continue
		}
		g.mu.Lock()
		g.countLocked(g.peers[id], Peer{})
		delete(g.peers, id)
		g.changed = true
		g.generation.Add(1)
		g.mu.Unlock()
		g.warm.forget(id)
		g.wake()
	}
}

// updatePeer records a memberlist event. A node's highest live boot represents it, so
// the original takes over again when a clone with a higher number is gone.
func (g *Gossip) updatePeer(p Peer) {
	if p.ID == g.cfg.ID {
		return
	}
	g.mu.Lock()
	old, known := g.peers[p.ID]
	if name := nodeName(p.ID, p.Boot); p.Alive {
		g.running[name] = p
	} else {
		delete(g.running, name)
	}
	for _, other := range g.running {
		if other.ID == p.ID && (!p.Alive || other.Boot > p.Boot) {
			p = other
		}
	}
	if known && !p.Alive && p.Boot != old.Boot {
		g.mu.Unlock()
		return
	}
	p.Since = time.Now()
	if known && old.Alive == p.Alive && old.Boot == p.Boot {
		p.Since = old.Since
	}
	g.peers[p.ID] = p
	g.countLocked(old, p)
	g.changed = true
	g.generation.Add(1)
	g.mu.Unlock()
	if p.Boot < old.Boot {
		g.warm.forget(p.ID)
	}
	if p.Alive {
		g.warm.restart(p.ID, p.Boot)
	}
	if !known || old.Alive != p.Alive {
		g.log.Info().Str("peer", string(p.ID)).Bool("alive", p.Alive).Msg("peer changed")
	}
	g.wake()
}

// broadcast queues a change for broadcast.
func (g *Gossip) broadcast(m *clusterpb.GossipWarm) {
	data, err := proto.Marshal(m)
	if err != nil {
		return // Only invalid UTF-8 in the id could do this; it was checked on entry.
	}
	if g.queue.NumQueued() >= broadcastsMax {
		g.queue.Prune(broadcastsMax / 2)
	}
	g.queue.QueueBroadcast(warmBroadcast(data))
}

// alive returns the number of live nodes, including this one. It is called for every
// packet, so the count is maintained incrementally.
func (g *Gossip) alive() int { return 1 + int(g.alivePeers.Load()) }

// countLocked updates alivePeers after p replaces old. A zero Peer means absent.
func (g *Gossip) countLocked(old, p Peer) {
	if old.Alive != p.Alive {
		if p.Alive {
			g.alivePeers.Add(1)
		} else {
			g.alivePeers.Add(-1)
		}
	}
}

// wake makes Run look for changes.
func (g *Gossip) wake() { wake.Up(g.signal) }

// Leave announces a graceful departure, waiting up to timeout. After Close it does nothing.
func (g *Gossip) Leave(timeout time.Duration) error {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	if g.closed {
		return nil
	}
	if err := g.list.Leave(timeout); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Close releases the port. It is idempotent.
func (g *Gossip) Close() error {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	g.closed = true
	g.stopDial()
	if err := g.list.Shutdown(); err != nil {
		return fmt.Errorf("close gossip: %w", err)
	}
	return nil
}
