package logs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/time/rate"

	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/filetree"
)

const (
	// minSegment and maxSegment bound the size of a file, which is the unit of eviction.
	minSegment, maxSegment = 16 << 10, 1 << 20
	// MinBytes is the smallest Config.Bytes.
	MinBytes = 8 * minSegment
	// logIdle is how long a log file without new lines stays open.
	logIdle = time.Minute
	// maxDeferred is how many lines may wait for one write. They fit into the smallest segment.
	maxDeferred = 48
	// logRate and logBurst limit a function's output on one node, in bytes per second
	// and bytes. Each line also counts lineOverhead, for what is stored with it.
	logRate, logBurst, lineOverhead = 512 << 10, 4 << 20, 128
)

// Source is the version of a function that a line comes from.
type Source struct {
	App, Function string
	Version       uint64
}

// Config configures a Store.
type Config struct {
	Dir string
	// Bytes bounds all logs on disk together. It must be at least MinBytes, or 0 for a twentieth of the disk, up to 1 GiB.
	Bytes  int64
	Clock  clock.Clock
	Logger zerolog.Logger
	// Created returns when the source's function was created, or 0 if it has been deleted.
	// Version 0 stands for the function that has the name now.
	Created func(Source) int64
	// OnLine, if set, receives each line of an instance, with its call's traceparent. It must not block.
	OnLine func(source Source, line Line, trace string)
	// NewFilter, if set, returns the filter for a new instance.
	NewFilter func() Filter
}

// Filter may rewrite a line of an instance's output, and returns false to drop it. It must not block or keep the
// line, and must be safe for concurrent use.
type Filter func(*Line) (keep bool)

// Store keeps function logs in APP/FUNCTION.CREATED, so that a function never sees the log of
// an earlier one with its name.
type Store struct {
	dir       string
	segment   int64 // segment size in bytes
	budget    *budget
	clock     clock.Clock
	log       zerolog.Logger
	onLine    func(Source, Line, string) // Config.OnLine
	newFilter func() Filter              // Config.NewFilter
	created   func(Source) int64         // Config.Created
	dropped   atomic.Uint64              // lines over the rate limit, or that could not be written
	buffers   sync.Pool                  // of *[readSize]byte

	mu        sync.Mutex
	functions map[[2]string]*functionLog // guarded by mu
}

// Open creates the log directory if needed. Log files are opened lazily.
func Open(cfg Config) (*Store, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create log directory: %w", err)
	}
	b, err := openBudget(cfg.Dir, cfg.Bytes)
	if err != nil {
		return nil, fmt.Errorf("measure the logs: %w", err)
	}
	s := &Store{
		dir: cfg.Dir, budget: b, segment: min(max(b.limit/256, minSegment), maxSegment), clock: cfg.Clock, log: cfg.Logger, onLine: cfg.OnLine, created: cfg.Created,
		newFilter: cfg.NewFilter, functions: map[[2]string]*functionLog{},
		buffers: sync.Pool{New: func() any { return new([readSize]byte) }},
	}
	s.evict() // the budget may have been lowered
	return s, nil
}

// Dropped returns the number of lines that were over the rate limit or could not be written.
func (s *Store) Dropped() uint64 { return s.dropped.Load() }

// Maintain writes deferred lines, reports dropped ones and closes idle files. Call it periodically.
func (s *Store) Maintain(now time.Time) {
	for _, l := range s.list() {
		l.flush()
	}
	s.reportDropped()
	s.closeIdle(now)
}

// function returns the log of the function that now has a name. It may not exist on disk yet.
func (s *Store) function(app, name string) *functionLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := [2]string{app, name}
	created := s.created(Source{App: app, Function: name})
	l := s.functions[key]
	if l != nil && l.created == created {
		return l
	} else if l != nil {
		l.stop()
	}
	s.functions[key] = s.newLog(app, name, created)
	return s.functions[key]
}

func (s *Store) newLog(app, name string, created int64) *functionLog {
	return &functionLog{s: s, dir: s.dirOf(app, name, created), created: created, limiter: rate.NewLimiter(logRate, logBurst)}
}

func (s *Store) dirOf(app, name string, created int64) string {
	return filepath.Join(s.dir, dirName(app), dirName(name)+"."+strconv.FormatInt(created, 10))
}

// stop discards all further lines, and wakes the followers.
func (l *functionLog) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	_ = l.closeLocked() // the file is about to be deleted
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// Sweep deletes the logs of deleted functions. It looks at the disk, because this node may
// have been down during the deletion.
func (s *Store) Sweep() error {
	s.mu.Lock()
	for key, l := range s.functions {
		if l.created == 0 || l.created != s.created(Source{App: key[0], Function: key[1]}) {
			l.stop()
			delete(s.functions, key)
		}
	}
	s.mu.Unlock()
	apps, err := os.ReadDir(s.dir)
	for _, appDir := range apps {
		app, _ := url.PathUnescape(strings.TrimPrefix(appDir.Name(), "_"))
		functions, failed := os.ReadDir(filepath.Join(s.dir, appDir.Name()))
		kept := 0
		for _, f := range functions {
			path := filepath.Join(s.dir, appDir.Name(), f.Name())
			name, _ := url.PathUnescape(strings.TrimPrefix(strings.TrimSuffix(f.Name(), filepath.Ext(f.Name())), "_"))
			if path == s.dirOf(app, name, s.created(Source{App: app, Function: name})) {
				kept++
			} else {
				failed = errors.Join(failed, filetree.Remove(path))
				s.budget.forget(path)
			}
		}
		if err = errors.Join(err, failed); kept == 0 {
			_ = os.Remove(filepath.Join(s.dir, appDir.Name())) // fails if a new log has just appeared
		}
	}
	return err
}

// dirName escapes name into a safe, unique path element.
func dirName(name string) string {
	return "_" + url.PathEscape(name)
}

// closeIdle closes files that have not been written for logIdle.
func (s *Store) closeIdle(now time.Time) {
	for _, l := range s.list() {
		l.mu.Lock()
		if l.file != nil && now.Sub(l.written) > logIdle {
			l.closeLocked()
		}
		l.mu.Unlock()
	}
}

// list returns a snapshot of the logs, for use without holding s.mu.
func (s *Store) list() []*functionLog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.functions))
}

// Close closes all files. Logs can still be read afterwards.
func (s *Store) Close() error {
	var errs []error
	for _, l := range s.list() {
		l.flush()
		l.mu.Lock()
		errs = append(errs, l.closeLocked())
		l.mu.Unlock()
	}
	return errors.Join(errs...)
}

// functionLog is one function's log: numbered segments of JSON lines. Writes go to the
// last segment.
type functionLog struct {
	s   *Store
	dir string
	// created identifies the function. If it is 0, there is none, and the log stays empty.
	created int64

	limiter    *rate.Limiter
	unreported atomic.Int64 // dropped lines that the log does not mention yet

	mu      sync.Mutex
	file    *os.File      // guarded by mu; nil while closed
	last    uint64        // guarded by mu; number of the newest file
	size    int64         // guarded by mu; readable size of the newest file
	written time.Time     // guarded by mu; time of the last append
	changed chan struct{} // guarded by mu; closed by the next append; nil without followers
	ended   bool          // guarded by mu; the function was deleted, or has been created
	failing bool          // guarded by mu; the last append failed, and was logged

	deferred []Line // guarded by mu; see appendLater
}

// admit reports whether the rate limit allows output of the given size, and otherwise
// counts its lines as dropped.
func (l *functionLog) admit(size, lines int) bool {
	if l.limiter.AllowN(time.Now(), size+lines*lineOverhead) {
		return true
	}
	lines = max(lines, 1)
	l.unreported.Add(int64(lines))
	l.s.dropped.Add(uint64(lines))
	return false
}

// reportDropped notes in each log how many lines its rate limit has dropped.
func (s *Store) reportDropped() {
	for _, l := range s.list() {
		if n := l.unreported.Swap(0); n > 0 {
			l.append([]Line{{
				Time: s.clock.Now().UTC(), Stream: Platform, Level: "warn",
				Message: fmt.Sprintf("%d lines dropped: a function may log %d KiB per second on each node", n, logRate>>10),
			}})
		}
	}
}

// appendLater keeps lines until the next append, query or [Store.Maintain]. A daemon that is killed loses
// them, so it suits only routine lines.
func (l *functionLog) appendLater(lines []Line) {
	l.mu.Lock()
	l.deferred = append(l.deferred, lines...)
	full := len(l.deferred) >= maxDeferred
	l.mu.Unlock()
	if full {
		l.flush()
	}
}

// flush writes the deferred lines.
func (l *functionLog) flush() { l.append(nil) }

// append writes the deferred lines, and then the given ones. On error it counts and drops them, so that
// a full disk does not stop functions.
func (l *functionLog) append(lines []Line) {
	defer l.s.evict()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.deferred != nil {
		lines = append(l.deferred, lines...)
		l.deferred = nil
	}
	if len(lines) == 0 || l.created == 0 || l.ended {
		return
	}
	var buf bytes.Buffer
	enc := json.NewEncoder(&buf)
	enc.SetEscapeHTML(false)
	for i := range lines {
		if enc.Encode(&lines[i]) != nil {
			lines[i].Fields = nil // the only part that can fail
			_ = enc.Encode(&lines[i])
		}
	}
	if err := l.writeLocked(buf.Bytes()); err != nil {
		l.s.dropped.Add(uint64(len(lines)))
		if !l.failing {
			l.s.log.Warn().Str("path", l.dir).Err(err).Msg("cannot write function log")
		}
		l.failing = true
		return
	}
	l.failing = false
	l.written = time.Now()
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

// writeLocked appends complete lines, rotating first if they do not fit. It does not
// fsync, which would be too expensive for logs.
func (l *functionLog) writeLocked(b []byte) error {
	if l.file == nil {
		if err := l.openLocked(); err != nil {
			return err
		}
	}
	if l.size > 0 && l.size+int64(len(b)) > l.s.segment {
		if err := l.rotateLocked(); err != nil {
			return err
		}
	}
	n, err := l.file.Write(b)
	if err == nil {
		l.size += int64(n)
		l.s.budget.add(l.dir, int64(n))
		return nil
	}
	// Remove the partial line, which would corrupt the next one.
	if cut := l.file.Truncate(l.size); cut != nil {
		err = errors.Join(err, cut, l.closeLocked())
	}
	return fmt.Errorf("append to log: %w", err)
}

// openLocked opens the newest segment for writing. It creates a new one if there is
// none or if a crash left a partial line.
func (l *functionLog) openLocked() error {
	// The second attempt is for a sweep that removes the app's empty directory in between.
	if err := os.MkdirAll(l.dir, 0o700); err != nil && os.MkdirAll(l.dir, 0o700) != nil {
		return fmt.Errorf("create log directory: %w", err)
	}
	numbers, err := l.numbers()
	if err != nil {
		return err
	}
	if len(numbers) == 0 {
		return l.createLocked(1)
	}
	newest := numbers[len(numbers)-1]
	size, whole, err := inspectSegment(l.path(newest))
	if err != nil {
		return err
	}
	if !whole {
		return l.createLocked(newest + 1)
	}
	f, err := os.OpenFile(l.path(newest), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	l.file = f
	l.last = newest
	l.size = size
	return nil
}

// inspectSegment returns a file's size and whether its last line is complete.
func inspectSegment(path string) (size int64, whole bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, false, fmt.Errorf("open log: %w", err)
	}
	defer f.Close() // read-only, so the error does not matter
	info, err := f.Stat()
	if err != nil {
		return 0, false, fmt.Errorf("inspect log: %w", err)
	}
	if info.Size() == 0 {
		return 0, true, nil
	}
	var end [1]byte
	if _, err := f.ReadAt(end[:], info.Size()-1); err != nil {
		return 0, false, fmt.Errorf("inspect log: %w", err)
	}
	return info.Size(), end[0] == '\n', nil
}

// createLocked creates a new segment.
func (l *functionLog) createLocked(number uint64) error {
	f, err := os.OpenFile(l.path(number), os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("create log: %w", err)
	}
	l.file = f
	l.last = number
	l.size = 0
	return nil
}

// rotateLocked starts a new segment.
func (l *functionLog) rotateLocked() error {
	if err := l.closeLocked(); err != nil {
		return err
	}
	return l.createLocked(l.last + 1)
}

// closeLocked closes the file if it is open; the next line opens it again.
func (l *functionLog) closeLocked() error {
	if l.file == nil {
		return nil
	}
	err := l.file.Close()
	l.file = nil
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}

// path returns a segment's path, zero-padded so that listings sort by age.
func (l *functionLog) path(number uint64) string {
	return filepath.Join(l.dir, fmt.Sprintf("%012d.log", number))
}

// numbers lists the segment numbers on disk, oldest first.
func (l *functionLog) numbers() ([]uint64, error) {
	entries, err := os.ReadDir(l.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list logs: %w", err)
	}
	var numbers []uint64
	for _, entry := range entries {
		digits, ok := strings.CutSuffix(entry.Name(), ".log")
		if n, err := strconv.ParseUint(digits, 10, 64); ok && err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}
