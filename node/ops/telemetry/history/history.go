// Package history keeps a day of the calls that entered this node: counts and latencies per
// version and minute, and the latest failed and slow calls. It also keeps the node's instances, their memory and its use of the CPUs.
//
// It samples the counters of [invoke.Traffic], so a normal call costs it nothing. The history is
// advisory: it is bounded, a crash loses its last minute, and a damaged file is skipped.
package history

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
	"unique"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/integrity"
	"github.com/covey-dev/covey/node/invoke"
)

const (
	// Retention is how far back the history reaches.
	Retention = 24 * time.Hour
	// maxPoints takes 46 MiB, and holds a full day of 500 busy versions with their instances.
	maxPoints = 1_500_000
	// maxMinutes allows for restarts and clock steps, which can repeat a minute.
	maxMinutes = 2 * 24 * 60
	groupsFile = "calls"
)

// ranks are the percentiles that a point keeps.
var ranks = [...]uint64{10, 25, 50, 75, 90, 95, 99, 100}

// point is one version's traffic in one minute.
type point struct {
	key unique.Handle[state.VersionKey]
	Summary
}

// Summary is the part of a point that gob encodes.
type Summary struct {
	Calls, Errors, Cold uint32
	// Buckets holds the bucket of an [invoke.Histogram] for each of ranks.
	Buckets [len(ranks)]uint8
}

// minute is immutable.
type minute struct {
	start      time.Time
	file       string
	points     []point
	levels     []level
	cpuPercent uint8
}

// size is what the minute counts towards maxPoints.
func (m minute) size() int { return len(m.points) + len(m.levels) }

func (m minute) empty() bool { return m.size() == 0 && m.cpuPercent == 0 }

// savedMinute is the content of a minute's file.
type savedMinute struct {
	Start      time.Time
	Keys       []state.VersionKey
	Summaries  []Summary
	Levels     map[state.FunctionKey]Level
	CPUPercent uint8
}

// Config holds the dependencies of a History. All but Load are required.
type Config struct {
	Dir string
	// Sample is [invoke.Traffic.Sample].
	Sample func(since uint64) ([]invoke.VersionTraffic, uint64)
	// Load returns what runs on the node now.
	Load func() Load
	// Exists reports whether a version is still deployed.
	Exists func(state.VersionKey) bool
	// Created returns when a function was created, or the zero time if it does not exist. What
	// happened before belongs to another function of that name.
	Created func(state.FunctionKey) time.Time
	Now     func() time.Time
	Logger  zerolog.Logger
}

// History is one node's history. It is safe for concurrent use.
type History struct {
	cfg    Config
	groups groups
	failed attempts

	mu      sync.Mutex
	minutes []minute // in the order in which they ended
	points  int
	start   time.Time                                   // of the open minute
	open    map[state.VersionKey]*invoke.VersionTraffic // its traffic
	last    map[state.VersionKey]*invoke.VersionTraffic // the counters at the last sample
	sample  uint64
	loads   loadSampler
}

// New returns an empty history. [History.Run] adds what was saved.
func New(cfg Config) *History {
	return &History{
		cfg: cfg, start: cfg.Now().Truncate(time.Minute), groups: groups{all: map[groupKey]*Group{}},
		open: map[state.VersionKey]*invoke.VersionTraffic{}, last: map[state.VersionKey]*invoke.VersionTraffic{},
	}
}

// Run loads the saved history, and then saves it every minute and when ctx is done.
func (h *History) Run(ctx context.Context) error {
	h.load()
	var sampling sync.WaitGroup
	defer sampling.Wait()
	sampling.Go(func() {
		for running := h.cfg.Load != nil; running; running = backoff.Sleep(ctx, loadEvery) {
			h.sampleLoad()
		}
	})
	for running := true; running; {
		// The open minute may have ended while the node started. Only this goroutine writes h.start.
		running = backoff.Sleep(ctx, min(h.start.Add(time.Minute).Sub(h.cfg.Now()), time.Minute))
		if err := h.endMinute(); err != nil {
			h.cfg.Logger.Warn().Err(err).Msg("cannot save the history of calls")
		}
	}
	return nil
}

// sampleLocked adds the latest traffic to the open minute, and returns that minute.
func (h *History) sampleLocked() minute {
	var versions []invoke.VersionTraffic
	versions, h.sample = h.cfg.Sample(h.sample)
	for _, v := range versions {
		v.Key = withTask(v.Key, v.Task)
		d := v.Since(h.last[v.Key])
		h.last[v.Key] = &v
		if sum := h.open[v.Key]; sum != nil {
			sum.Counts.Add(&d.Counts)
			sum.Times.Add(&d.Times)
		} else if d.Calls+d.Times.Count() > 0 {
			h.open[v.Key] = d
		}
	}
	m := minute{start: h.start, points: make([]point, 0, len(h.open))}
	for key, v := range h.open {
		p := point{unique.Make(key), Summary{Calls: narrow(v.Calls), Errors: narrow(v.Errors), Cold: narrow(v.Cold)}}
		for i, rank := range ranks {
			p.Buckets[i] = uint8(v.Times.QuantileBucket(float64(rank) / 100))
		}
		m.points = append(m.points, p)
	}
	h.loads.copyTo(&m)
	return m
}

func narrow(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

// endMinute saves the open minute and the groups, and drops what is too old.
func (h *History) endMinute() error {
	now := h.cfg.Now()
	h.mu.Lock()
	m := h.sampleLocked()
	m.file = filepath.Join(h.cfg.Dir, fmt.Sprintf("%020d.minute", now.UnixNano()))
	if !m.empty() {
		h.minutes = append(h.minutes, m)
		h.points += m.size()
	}
	h.loads.beginMinute()
	h.start = now.Round(time.Second).Truncate(time.Minute) // a timer can fire just early by the wall clock
	clear(h.open)
	maps.DeleteFunc(h.last, func(key state.VersionKey, _ *invoke.VersionTraffic) bool {
		version, _ := cutTask(key)
		return !h.cfg.Exists(version)
	})
	expired := h.expireLocked(now)
	h.mu.Unlock()

	var err error
	for _, file := range expired {
		if failed := os.Remove(file); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	if groups, changed := h.groups.prune(now, h.cfg.Created); changed {
		err = errors.Join(err, h.write(filepath.Join(h.cfg.Dir, groupsFile), groups))
	}
	if m.empty() {
		return err
	}
	saved := savedMinute{Start: m.start, Levels: map[state.FunctionKey]Level{}, CPUPercent: m.cpuPercent}
	for _, l := range m.levels {
		saved.Levels[l.key.Value()] = l.Level
	}
	for _, p := range m.points {
		saved.Keys = append(saved.Keys, p.key.Value())
		saved.Summaries = append(saved.Summaries, p.Summary)
	}
	return errors.Join(err, h.write(m.file, saved))
}

// expireLocked drops the oldest minutes, and returns their files.
func (h *History) expireLocked(now time.Time) (files []string) {
	left := len(h.minutes)
	h.minutes = slices.DeleteFunc(h.minutes, func(m minute) bool {
		if now.Sub(m.start).Abs() <= Retention && h.points <= maxPoints && left <= maxMinutes {
			return false
		}
		files = append(files, m.file)
		h.points -= m.size()
		left = left - 1
		return true
	})
	return files
}

func (h *History) write(path string, value any) error {
	var b bytes.Buffer
	if err := errors.Join(gob.NewEncoder(&b).Encode(value), os.MkdirAll(h.cfg.Dir, 0o700)); err != nil {
		return err
	}
	return integrity.WriteFile(path, b.Bytes())
}

// load reads the saved files, oldest first, and deletes those that are unreadable.
func (h *History) load() {
	entries, _ := os.ReadDir(h.cfg.Dir) // a new node has none
	for _, entry := range entries {
		path := filepath.Join(h.cfg.Dir, entry.Name())
		data, err := integrity.ReadFile(path)
		switch from := gob.NewDecoder(bytes.NewReader(data)); {
		case err != nil:
		case entry.Name() == groupsFile:
			err = h.groups.load(from)
		default:
			err = h.loadMinute(from, path)
		}
		if err != nil {
			h.cfg.Logger.Warn().Err(errors.Join(err, os.Remove(path))).Str("path", path).Msg("dropped an unreadable part of the history of calls")
		}
	}
}

func (h *History) loadMinute(from *gob.Decoder, path string) error {
	var saved savedMinute
	if err := from.Decode(&saved); err != nil {
		return err
	} else if len(saved.Keys) != len(saved.Summaries) {
		return errors.New("its lists differ in length")
	}
	m := minute{start: saved.Start, file: path, points: make([]point, len(saved.Keys)), cpuPercent: saved.CPUPercent}
	for key, highest := range saved.Levels {
		m.levels = append(m.levels, level{unique.Make(key), highest})
	}
	for i, key := range saved.Keys {
		m.points[i] = point{unique.Make(key), saved.Summaries[i]}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.minutes = append(h.minutes, m)
	h.points += m.size()
	return nil
}
