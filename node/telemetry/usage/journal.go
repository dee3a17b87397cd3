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

	"github.com/covey-dev/covey/internal/clock"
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
)

// Hour is one node's usage during one hour of one boot.
type Hour struct {
	// Boot counts the daemon's starts. Together with the node's id and Start, it
	// deduplicates commits.
	Boot uint64 `json:"boot"`
	// Start is the hour's start in seconds since 1970.
	Start int64 `json:"hour"`
	Rows  []Row `json:"rows"`
}

// Config configures a Journal.
type Config struct {
	// Dir is the journal's directory. Required.
	Dir string
	// Boot must increase with every start of the daemon.
	Boot uint64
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
	j.past = past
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

// Run flushes and commits until ctx is done, then flushes one last time.
func (j *Journal) Run(ctx context.Context) error {
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	failing := false
	for {
		select {
		case <-ctx.Done():
			return j.flush()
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
			h = &Hour{Boot: j.cfg.Boot, Start: r.Hour}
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
		if now.After(time.Unix(h.Start, 0).Add(time.Hour + closeDelay)) {
			j.close(h)
		}
	}
	committed := false
	for len(j.past) > 0 {
		h := j.past[0]
		if len(h.Rows) > 0 {
			if err := j.cfg.Commit(ctx, h); err != nil {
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

// Rows returns the uncommitted usage of an app, or of all apps if app is empty. It is
// safe for concurrent use.
func (j *Journal) Rows(app string) []Row {
	j.mu.Lock()
	defer j.mu.Unlock()
	rows := j.meter.Rows()
	for _, h := range j.past {
		rows = append(rows, h.Rows...)
	}
	return slices.DeleteFunc(rows, func(r Row) bool { return app != "" && r.App != app })
}
