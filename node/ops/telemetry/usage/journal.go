package usage

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/internal/integrity"
)

const (
	// flushEvery bounds the usage that a crash can lose.
	flushEvery = 10 * time.Second
	// closeDelay is how long after its end an hour is closed, so that no sample arrives
	// late.
	closeDelay = 2 * time.Minute
	// compactAt is the journal's size in bytes that triggers a rewrite.
	compactAt = 4 << 20
	// lastCommitTimeout is how long a stopping ephemeral node tries to commit.
	lastCommitTimeout = 2 * time.Second
)

// Hour is one node's usage during one hour of one boot, or during a part of that hour.
type Hour struct {
	// Boot counts the daemon's starts. Together with the node's id and Seq, it
	// deduplicates commits.
	Boot uint64 `json:"boot"`
	// Start is the hour's start in seconds since 1970.
	Start int64 `json:"hour"`
	// Seconds is its length.
	Seconds int64 `json:"seconds"`
	Rows    []Row `json:"rows"`
	// SentBy is the ephemeral node that may have committed it, if any.
	SentBy state.NodeID `json:"sent_by,omitempty"`
}

// Seq increases with each hour of one boot.
func (h Hour) Seq() uint64 { return uint64(h.Start / max(h.Seconds, 1)) }

// Config configures a Journal.
type Config struct {
	// Dir is the journal's directory. Required.
	Dir string
	// Boot must increase with every start of the daemon.
	Boot uint64
	// Ephemeral is the node's ID if it is ephemeral, and otherwise empty.
	Ephemeral state.NodeID
	// Commit stores a closed hour in the cluster. It must be idempotent, because it is
	// retried after errors and crashes.
	Commit func(ctx context.Context, h Hour) error
	Clock  clock.Clock
	Logger zerolog.Logger
}

// Journal persists a Meter's counters. One goroutine runs it.
type Journal struct {
	cfg   Config
	meter *Meter
	path  string
	size  int64 // file size in bytes; owned by Run

	mu sync.Mutex
	// past holds the closed but uncommitted hours, including those of earlier boots. It
	// is guarded by mu and written only by Run.
	past []Hour
}

// Open loads the uncommitted hours of earlier boots.
func Open(cfg Config, m *Meter) (*Journal, error) {
	j := &Journal{cfg: cfg, meter: m, path: filepath.Join(cfg.Dir, "usage.journal")}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create usage directory: %w", err)
	}
	past, err := read(j.path, cfg.Logger)
	if err != nil {
		return nil, fmt.Errorf("read usage journal: %w", err)
	}
	// The cluster recognizes a repeated commit only from the same node, and a departed one returns
	// as another. Losing minutes is better than billing them twice.
	j.past = slices.DeleteFunc(past, func(h Hour) bool { return h.SentBy != "" && h.SentBy != cfg.Ephemeral })
	if err := j.rewrite(); err != nil {
		return nil, err
	}
	return j, nil
}

// read returns the latest record of each hour. It skips torn and damaged lines.
func read(path string, log zerolog.Logger) ([]Hour, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var hours []Hour
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var h Hour
		data, ok := integrity.Unseal(append(slices.Clone(lines.Bytes()), '\n'))
		if !ok || json.Unmarshal(data, &h) != nil {
			log.Info().Str("file", path).Msg("skipping a torn or damaged usage record")
			continue
		}
		hours = slices.DeleteFunc(hours, func(o Hour) bool { return o.Boot == h.Boot && o.Start == h.Start })
		hours = append(hours, h)
	}
	return hours, lines.Err()
}

// Run flushes and commits until ctx is done, then flushes one last time. An ephemeral node also
// commits its open hours then, so nothing may add to the meter any more.
func (j *Journal) Run(ctx context.Context) error {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	failing := false
	for {
		select {
		case <-ctx.Done():
			return j.stop()
		case <-tick.C:
		}
		err := errors.Join(j.flush(), j.commitClosed(ctx))
		if (err != nil) != failing && ctx.Err() == nil { // log transitions only
			failing = err != nil
			if failing {
				j.cfg.Logger.Warn().Err(err).Msg("usage not committed, keeping it locally")
			} else {
				j.cfg.Logger.Info().Msg("usage commits resumed")
			}
		}
	}
}

func (j *Journal) stop() error {
	err := j.flush()
	if j.cfg.Ephemeral == "" {
		return err
	}
	for _, h := range j.open() {
		j.close(h)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lastCommitTimeout)
	defer cancel()
	if err := j.commitPast(ctx); err != nil {
		j.cfg.Logger.Warn().Err(err).Msg("usage not committed before the departure")
	}
	return err
}

// flush appends the open hours' counters to the journal and syncs it.
func (j *Journal) flush() error {
	if j.size > compactAt {
		return j.rewrite()
	}
	hours := j.open()
	if len(hours) == 0 {
		return nil
	}
	data, err := encode(hours)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(j.path, os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return fmt.Errorf("open usage journal: %w", err)
	}
	n, err := f.Write(data)
	j.size += int64(n)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("write usage journal: %w", err)
	}
	return nil
}

// open groups the meter's rows by hour.
func (j *Journal) open() []Hour {
	byHour := map[int64]*Hour{}
	var order []int64
	for _, r := range j.meter.Rows() {
		h := byHour[r.Hour]
		if h == nil {
			h = &Hour{Boot: j.cfg.Boot, Start: r.Hour, Seconds: int64(j.meter.period / time.Second)}
			byHour[r.Hour] = h
			order = append(order, r.Hour)
		}
		h.Rows = append(h.Rows, r)
	}
	slices.Sort(order)
	hours := make([]Hour, len(order))
	for i, start := range order {
		hours[i] = *byHour[start]
	}
	return hours
}

// commitClosed commits and then drops every closed hour, oldest first.
func (j *Journal) commitClosed(ctx context.Context) error {
	now := j.cfg.Clock.Now()
	for _, h := range j.open() {
		if now.After(time.Unix(h.Start, 0).Add(j.meter.period + closeDelay)) {
			j.close(h)
		}
	}
	return j.commitPast(ctx)
}

func (j *Journal) commitPast(ctx context.Context) error {
	committed := false
	for len(j.past) > 0 {
		h := j.past[0]
		if len(h.Rows) > 0 {
			if err := j.commitOldest(ctx); err != nil {
				return fmt.Errorf("commit usage of hour %d: %w", h.Start, err)
			}
		}
		j.mu.Lock()
		j.past = j.past[1:]
		j.mu.Unlock()
		committed = true
	}
	if !committed {
		return nil
	}
	return j.rewrite()
}

// commitOldest commits the first past hour. An ephemeral node first records the attempt; see Open.
func (j *Journal) commitOldest(ctx context.Context) error {
	h := j.past[0]
	if h.SentBy == j.cfg.Ephemeral { // the node is permanent, or has recorded an earlier attempt
		return j.cfg.Commit(ctx, h)
	}
	err := j.markOldest(j.cfg.Ephemeral)
	if err == nil {
		err = j.cfg.Commit(ctx, h)
	}
	if err != nil && !errors.Is(err, errdefs.ErrOutcomeUnknown) {
		return errors.Join(err, j.markOldest(""))
	}
	return err
}

func (j *Journal) markOldest(sentBy state.NodeID) error {
	j.mu.Lock()
	j.past[0].SentBy = sentBy
	j.mu.Unlock()
	return j.rewrite()
}

// close atomically moves an hour from the meter to past.
func (j *Journal) close(h Hour) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.past = append(j.past, h)
	j.meter.Drop(h.Start)
}

// rewrite replaces the journal with the hours that are not committed yet.
func (j *Journal) rewrite() error {
	data, err := encode(slices.Concat(j.past, j.open()))
	if err != nil {
		return err
	}
	if err := fsync.WriteFile(j.path, data); err != nil {
		return fmt.Errorf("replace usage journal: %w", err)
	}
	j.size = int64(len(data))
	return nil
}

// encode returns one line of JSON and a checksum per hour.
func encode(hours []Hour) ([]byte, error) {
	var lines bytes.Buffer
	for _, h := range hours {
		data, err := json.Marshal(h)
		if err != nil {
			return nil, fmt.Errorf("encode usage: %w", err)
		}
		lines.Write(integrity.Seal(data))
	}
	return lines.Bytes(), nil
}

// Rows returns the uncommitted usage of an app, or of all apps if app is empty. A function may have
// several rows for one hour. It is safe for concurrent use.
func (j *Journal) Rows(app string) []Row {
	j.mu.Lock()
	defer j.mu.Unlock()
	rows := j.meter.Rows()
	for _, h := range j.past {
		rows = append(rows, h.Rows...)
	}
	for i := range rows {
		rows[i].Hour -= rows[i].Hour % 3600
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return app != "" && r.App != app })
}
