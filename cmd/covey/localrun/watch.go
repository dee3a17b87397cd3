package localrun

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

const (
	// debounce is how long files must stay unchanged before a change is reported,
	// because editors save in several steps.
	debounce = 80 * time.Millisecond
	// maxDebounce limits the wait when files change continuously.
	maxDebounce = 2 * time.Second
)

// Snapshot records the size, modification time and mode of a function's files.
type Snapshot map[string]stamp

type stamp struct {
	size int64
	at   time.Time
	mode fs.FileMode
}

// Changes returns the files that differ between two snapshots.
func (s Snapshot) Changes(later Snapshot) map[string]bool {
	changed := map[string]bool{}
	for name, st := range later {
		if s[name] != st {
			changed[name] = true
		}
	}
	for name := range s {
		if _, ok := later[name]; !ok {
			changed[name] = true
		}
	}
	return changed
}

// Watcher detects changes to a function's files.
type Watcher struct {
	path    string
	notify  *fsnotify.Watcher
	watched map[string]bool
}

// NewWatcher watches a directory tree or a single file. The caller must close it.
func NewWatcher(path string) (*Watcher, error) {
	n, err := fsnotify.NewWatcher()
	if err != nil {
		return nil, fmt.Errorf("watch files: %w", err)
	}
	return &Watcher{path: path, notify: n, watched: map[string]bool{}}, nil
}

// Close stops watching.
func (w *Watcher) Close() error { return w.notify.Close() }

// ignored reports whether a name belongs to tool state, an editor's temporary file or
// third-party packages.
func ignored(name string) bool {
	switch name {
	case ".git", ".hg", ".svn", ".DS_Store", "__pycache__", ".venv", "venv", "node_modules", ".pytest_cache", ".mypy_cache", ".idea", "4913":
		return true
	}
	swap := strings.HasPrefix(name, ".") && (strings.HasSuffix(name, ".swp") || strings.HasSuffix(name, ".swx"))
	ofEditor := swap || strings.HasSuffix(name, "~") || strings.HasPrefix(name, ".#")
	return ofEditor || strings.HasSuffix(name, ".pyc")
}

// Scan takes a snapshot and starts watching any new directories.
func (w *Watcher) Scan() (Snapshot, error) {
	s := Snapshot{}
	err := filepath.WalkDir(w.path, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist) && path != w.path:
			return nil // deleted during the scan; an event will follow
		case err != nil:
			return err
		case path != w.path && ignored(d.Name()):
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		case d.IsDir():
			return w.watch(path)
		case path == w.path:
			// Editors replace files on save, so watch the parent directory.
			if err := w.watch(filepath.Dir(path)); err != nil {
				return err
			}
		}
		info, err := os.Stat(path) // follow symlinks
		if err == nil {
			s[path] = stamp{info.Size(), info.ModTime(), info.Mode()}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("scan files: %w", err)
	}
	return s, nil
}

// watch adds a directory.
func (w *Watcher) watch(dir string) error {
	if w.watched[dir] && slices.Contains(w.notify.WatchList(), dir) {
		return nil
	}
	if err := w.notify.Add(dir); err != nil {
		hint := ""
		if errors.Is(err, syscall.ENOSPC) {
			hint = " (the inotify watch limit was reached: raise fs.inotify.max_user_watches)"
		}
		return fmt.Errorf("watch %s%s: %w", dir, hint, err)
	}
	w.watched[dir] = true
	return nil
}

// Wait blocks until the files differ from s and have stopped changing, and returns the
// new snapshot.
func (w *Watcher) Wait(ctx context.Context, s Snapshot) (Snapshot, error) {
	for {
		if err := w.settle(ctx); err != nil {
			return nil, err
		}
		now, err := w.Scan()
		if err != nil {
			return nil, err
		}
		if !maps.Equal(s, now) {
			return now, nil
		}
	}
}

// settle waits for an event followed by a quiet period.
func (w *Watcher) settle(ctx context.Context) error {
	var idle, deadline <-chan time.Time // nil until the first event
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-idle:
			return nil
		case <-deadline:
			return nil
		case err := <-w.notify.Errors:
			if !errors.Is(err, fsnotify.ErrEventOverflow) {
				return fmt.Errorf("watch files: %w", err)
			}
			idle = time.After(debounce)
		case e := <-w.notify.Events:
			if ignored(filepath.Base(e.Name)) {
				continue
			}
			idle = time.After(debounce)
			if deadline == nil {
				deadline = time.After(maxDebounce)
			}
		}
	}
}
