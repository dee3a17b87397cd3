package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// damage flips a bit in, truncates or deletes one file of a running or stopped node. Only
// one node is damaged at a time, so undoing the fault waits for the repair.
func damage(s *nemesis) (func(), string) {
	c := s.cluster
	if c.claimDisk() == nil { // a node that has just been replaced has no vote yet
		return nil, ""
	}
	m := s.victim()
	m.damaged.Store(true)
	if s.rand.IntN(2) == 0 {
		m.end(syscall.SIGKILL)
	}
	what := s.spoil(m)
	s.start(m)
	return func() {
		// A restart reads every file, so no damage can linger until the next node's turn.
		m.end(syscall.SIGKILL)
		s.start(m)
		if err := c.awaitRepair(m); err != nil {
			c.t.Errorf("%s was not repaired after %s: %v", m.name, what, err)
			return // keep the lock: no other node may be damaged
		}
		m.damaged.Store(false)
		// Delete the replicas that were set aside, as an operator would.
		kept, _ := filepath.Glob(filepath.Join(m.dir, "raft", "*damaged*")) // the pattern is valid
		for _, path := range kept {
			c.journal.count("repaired replicas")
			s.check(os.RemoveAll(path))
		}
		c.damaging.Unlock()
	}, m.name + ", " + what
}

// spoil damages a random file and says how.
func (s *nemesis) spoil(m *machine) string {
	places := []string{"raft/control", "raft/events", "raft/events/log", "raft/events/events.db", "state", "blobs", "control.mark", "events.mark"}
	for range 100 { // a running node may remove the chosen file first
		var files []string
		_ = fs.WalkDir(os.DirFS(m.dir), places[s.rand.IntN(len(places))], func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() && !strings.Contains(name, "damaged") && !s.cluster.spoiledBlobs[name] {
				files = append(files, name)
			}
			return nil
		})
		if len(files) == 0 {
			continue
		}
		name := files[s.rand.IntN(len(files))]
		// A blob is repaired only when it is read, so its other copies must stay intact.
		s.cluster.spoiledBlobs[name] = strings.HasPrefix(name, "blobs")
		if how, err := s.spoilFile(filepath.Join(m.dir, name)); err == nil {
			return name + " " + how
		}
	}
	s.cluster.t.Errorf("found no file to damage on %s", m.name)
	return "nothing"
}

func (s *nemesis) spoilFile(path string) (how string, err error) {
	data, err := os.ReadFile(path)
	data = bytes.TrimRight(data, "\x00") // skip preallocated space
	if err != nil || len(data) == 0 {
		return "", errors.Join(err, fs.ErrInvalid)
	}
	at := s.rand.Int64N(int64(len(data)))
	switch s.rand.IntN(4) {
	case 0:
		return "deleted", os.Remove(path)
	case 1:
		at *= s.rand.Int64N(2)
		return fmt.Sprint("truncated to ", at), os.Truncate(path, at)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", err
	}
	_, err = f.WriteAt([]byte{data[at] ^ 1<<s.rand.IntN(8)}, at)
	return fmt.Sprint("flipped at ", at), errors.Join(err, f.Close())
}

// awaitRepair waits until a node is ready and reports that another may fail.
func (c *cluster) awaitRepair(m *machine) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	for cl := c.client(m); ctx.Err() == nil; wait(ctx, 500*time.Millisecond) {
		if err = c.ready(m); err != nil {
			continue
		}
		status, statusErr := cl.Status(ctx)
		if statusErr == nil && status.FaultTolerance > 0 {
			return nil
		}
		err = errors.Join(statusErr, fmt.Errorf("groups: %+v", status.Groups))
	}
	return err
}
