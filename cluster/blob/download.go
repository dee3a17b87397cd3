package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/throughput"
)

// ReadWindow is how many bytes of one download may be in flight or unread. It fills 400 Mbit/s with a round trip of 40 ms.
const ReadWindow = 2 << 20

// errStalled ends a transfer that has stopped moving.
var errStalled = fmt.Errorf("no data has moved for too long: %w", context.DeadlineExceeded)

// download reads a blob from other nodes. It continues on another if one fails or is far slower. It is not safe for concurrent use.
type download struct {
	store        *Store
	ctx          context.Context
	digest       Digest
	offset, size int64 // size is -1 until a node has told it
	// nodes holds those that may have the blob. The first is being read, if from is set.
	nodes []string
	from  *source
	// left has the nodes that were too slow, and failures counts the errors since the last progress.
	left     []string
	failures int
	causes   map[string]error
}

// source is an open transfer from one node.
type source struct {
	io.ReadCloser
	ctx   context.Context
	stop  context.CancelCauseFunc
	stall *time.Timer
	meter *throughput.Meter
}

// openDownload opens d at offset on one of nodes. The error wraps ErrNotFound unless ctx is done. The caller must close the result.
func openDownload(ctx context.Context, s *Store, d Digest, offset int64, nodes []string) (*download, error) {
	p := &download{store: s, ctx: ctx, digest: d, offset: offset, size: -1, nodes: slices.Clone(nodes), causes: map[string]error{}}
	if i := s.reads.Choose(p.likely(), time.Now()); i > 0 {
		p.prefer(i)
	}
	if err := p.open(); err != nil {
		return nil, err
	}
	return p, nil
}

// likely returns the first nodes, which are alive and should have the blob.
func (p *download) likely() []string {
	owners := p.store.cfg.Owners(p.digest)
	owners = owners[:min(len(owners), ownerCount)]
	n := slices.IndexFunc(p.nodes, func(node string) bool {
		return p.store.liveRank(node) > 0 || p.causes[node] != nil || !slices.Contains(owners, node)
	})
	if n < 0 {
		return p.nodes
	}
	return p.nodes[:n]
}

func (p *download) prefer(i int) { p.nodes[0], p.nodes[i] = p.nodes[i], p.nodes[0] }

// open begins a transfer on the first node that answers.
func (p *download) open() error {
	for len(p.nodes) > 0 && p.failures < fetchRounds*len(p.nodes) {
		if p.causes[p.nodes[0]] != nil { // every node has had its turn
			if err := retryWait(p.ctx, 1+p.failures/len(p.nodes)); err != nil {
				return err
			}
		}
		err := p.openFirst()
		if err == nil {
			return nil
		}
		if p.ctx.Err() != nil {
			return p.ctx.Err()
		}
		p.failed(err)
	}
	causes := []error{ErrNotFound}
	for _, node := range slices.Sorted(maps.Keys(p.causes)) {
		causes = slices.Insert(causes, len(causes)-1, fmt.Errorf("node %s: %w", node, p.causes[node]))
	}
	return errors.Join(causes...)
}

func (p *download) openFirst() error {
	from := new(source)
	from.ctx, from.stop = context.WithCancelCause(p.ctx)
	from.stall = time.AfterFunc(p.store.cfg.StallTimeout, func() { from.stop(errStalled) })
	// The wait counts as a transfer, or a node that never answers would look idle to other downloads.
	waiting := p.store.reads.Begin(p.nodes[0], time.Now())
	r, size, err := p.store.cfg.Transport.Get(from.ctx, p.nodes[0], p.digest, p.offset)
	waiting.End(time.Now())
	from.stall.Stop()
	if err != nil {
		err = from.explain(err)
		from.stop(nil)
		return err
	}
	from.ReadCloser = r
	from.meter = p.store.reads.Begin(p.nodes[0], time.Now())
	p.from = from
	if size < 0 || p.size >= 0 && size != p.size {
		p.Close()
		return fmt.Errorf("%w: size %d, and another node has said %d", ErrBadTransfer, size, p.size)
	}
	p.size = size
	return nil
}

// explain replaces the error of a transfer that has been ended for standing still.
func (from *source) explain(err error) error {
	if errors.Is(context.Cause(from.ctx), errStalled) {
		return errStalled
	}
	return err
}

// failed moves the first node to the end, or drops it if it lacks the blob.
func (p *download) failed(err error) {
	node := p.nodes[0]
	p.causes[node] = err
	if errors.Is(err, errStalled) {
		p.store.reads.Stalled(node, time.Now())
	}
	p.nodes = p.nodes[1:]
	if !errors.Is(err, ErrNotFound) {
		p.nodes = append(p.nodes, node)
		p.failures++
	}
}

// Read implements io.Reader.
func (p *download) Read(b []byte) (int, error) {
	for p.offset < p.size && len(b) > 0 {
		if p.from == nil {
			if err := p.open(); err != nil {
				return 0, err
			}
		}
		from := p.from
		began := time.Now()
		from.stall.Reset(p.store.cfg.StallTimeout)
		n, err := from.Read(b[:min(int64(len(b)), p.size-p.offset)])
		from.stall.Stop()
		if n > 0 { // the next Read meets any error again
			p.offset += int64(n)
			p.failures = 0
			if from.meter.Add(int64(n), p.size-p.offset, began, time.Now()) {
				p.leaveIfSlow()
			}
			return n, nil
		}
		if p.ctx.Err() != nil {
			return 0, p.ctx.Err()
		}
		if err == nil || errors.Is(err, io.EOF) {
			err = fmt.Errorf("%w: it ends at %d of %d", ErrBadTransfer, p.offset, p.size)
		}
		err = from.explain(err)
		p.Close()
		p.failed(err)
	}
	if p.offset >= p.size {
		return 0, io.EOF
	}
	return 0, nil
}

// leaveIfSlow ends the transfer if another node promises far more. The bytes so far are kept, so even an unknown one is worth a try.
func (p *download) leaveIfSlow() {
	likely := p.likely()
	for i := 1; i < len(likely); i++ {
		if outruns, _ := p.store.reads.Outruns(likely[i], likely[0], time.Now()); outruns && !slices.Contains(p.left, likely[i]) {
			p.left = append(p.left, likely[0])
			p.Close()
			p.prefer(i)
			return
		}
	}
}

// Close ends the current transfer, if any.
func (p *download) Close() {
	if p.from == nil {
		return
	}
	p.from.meter.End(time.Now())
	p.from.stop(nil)
	_ = p.from.Close() // read-only
	p.from = nil
}
