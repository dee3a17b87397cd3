package cluster

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/filetree"
	"github.com/covey-dev/covey/internal/fsync"
)

// restoringFile exists from the beginning of a restore to its end, and holds the backup's state.
const restoringFile = "restoring"

// Restorer turns an empty data directory into that of a new cluster, with the apps, functions, limits,
// API tokens and usage from a backup. Write the output of Backup to it, and then call Finish.
type Restorer struct {
	dir   *dataDir
	state *os.File
	parts []string
}

// BeginRestore locks a data directory. It returns ErrExists, and changes nothing, if that holds a node.
// parts are the directories that the caller will fill. BeginRestore deletes what an interrupted restore
// has left in them. The caller must call Close.
func BeginRestore(path string, parts ...string) (*Restorer, error) {
	dir, err := openEmptyDir(path)
	if err != nil {
		return nil, err
	}
	r := &Restorer{dir: dir, parts: parts}
	if err := r.begin(); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return r, nil
}

func (r *Restorer) begin() (err error) {
	if r.dir.checkNotRestoring() != nil {
		if err := r.undo(); err != nil {
			return err
		}
	}
	for _, part := range r.parts {
		if files, _ := os.ReadDir(part); len(files) > 0 {
			return errdefs.WithRemedy(fmt.Errorf("%s is not empty", part), "restore into an empty data directory")
		}
	}
	r.state, err = os.OpenFile(r.dir.file(restoringFile), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if err := fsync.SyncDir(r.dir.path); err != nil {
		return errors.Join(err, r.state.Close())
	}
	return nil
}

// Write implements io.Writer.
func (r *Restorer) Write(p []byte) (int, error) { return r.state.Write(p) }

// Finish creates the cluster. Its ID, the node's ID and the keys are new, so surviving nodes of the
// old cluster cannot connect. The exception is ring, the old key-encryption keys. If it is nil,
// sealed values are lost and listed in the result.
func (r *Restorer) Finish(cfg Config, ring pki.Keyring) (*InitResult, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	view, err := state.ReadSnapshot(io.NewSectionReader(r.state, 0, math.MaxInt64))
	if err != nil {
		return nil, fmt.Errorf("restore cluster: %w", err)
	}
	result, err := bootstrap(cfg, r.dir, view, ring)
	if err != nil {
		return nil, fmt.Errorf("restore cluster: %w", err)
	}
	return result, nil
}

// Close releases the directory. Unless Finish has created the cluster, it first deletes all that was restored.
func (r *Restorer) Close() error {
	defer r.dir.Close()
	_ = r.state.Close() // it is about to be deleted
	if _, err := r.dir.identity(); errors.Is(err, ErrNotInitialized) {
		if err := r.undo(); err != nil {
			return err
		}
	}
	return filetree.Remove(r.dir.file(restoringFile))
}

func (r *Restorer) undo() error {
	err := errors.Join(r.dir.clearAttempt(), filetree.Remove(r.dir.file(featuresFile)))
	for _, part := range r.parts {
		err = errors.Join(err, filetree.Remove(part))
	}
	return err
}

// checkNotRestoring keeps another cluster from adopting a part of a backup.
func (d *dataDir) checkNotRestoring() error {
	if _, err := os.Stat(d.file(restoringFile)); err != nil {
		return nil
	}
	return errdefs.WithRemedy(fmt.Errorf("a restore into %s has not finished", d.path), "run `covey backup restore` again, or empty that directory")
}
