package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/blob/s3store"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/query"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/keys"
)

const (
	maxKeep, maxRecipients, maxText = 500, 16, 1000
	maxEveryMS                      = 366 * 24 * 3600 * 1000
	// testTimeout bounds the test of a new destination.
	testTimeout = 20 * time.Second
	// stallTimeout is how long a backup may make no progress. It allows for the copy of a large event store.
	stallTimeout = 15 * time.Minute
	// maxConflicts limits the attempts to change the row while others do.
	maxConflicts = 10
)

// Scheduler takes the scheduled backups that fall to this node, and changes the schedule. See
// node/ops/DESIGN.md. It is safe for concurrent use.
type Scheduler struct {
	writer  *Writer
	cluster *cluster.Cluster
	log     zerolog.Logger
	// test replies with what keeps a node from using a destination, or "".
	test          *query.Query[string, string]
	work, testing guard
}

// NewScheduler deletes what interrupted backups have left in w.Dir. Call it before the cluster runs.
func NewScheduler(w *Writer, log zerolog.Logger) *Scheduler {
	s := &Scheduler{writer: w, cluster: w.Cluster, log: log.With().Str("component", "backup").Logger()}
	s.work.stall = stallTimeout
	s.testing.stall = testTimeout
	s.test = query.New(w.Cluster, "TestBackupDestination", query.Voter, testTimeout+query.Timeout, func(ctx context.Context, text string) (string, error) {
		if err := s.testing.run(ctx, func(ctx context.Context, _ func()) error { return s.testHere(ctx, text) }); err != nil {
			return err.Error(), nil
		}
		return "", nil
	})
	entries, _ := os.ReadDir(w.Dir)
	for _, entry := range entries {
		if ok, _ := filepath.Match(scratchPattern, entry.Name()); ok {
			_ = os.Remove(filepath.Join(w.Dir, entry.Name())) // the next start tries again
		}
	}
	return s
}

// Set tests the destination on the nodes that may write to it, and replaces the schedule.
// in.Node must be an ID. A backup starts at once. If the destination changes, the backups at the
// old one stay there.
func (s *Scheduler) Set(ctx context.Context, in wire.BackupSchedule) error {
	if err := validate(in); err != nil {
		return errdefs.New(errdefs.ErrInvalid, err.Error())
	}
	toS3 := strings.HasPrefix(in.Destination, s3store.Scheme)
	if !toS3 {
		in.Destination = filepath.Clean(in.Destination)
		if in.Node == "" {
			in.Node = string(s.defaultWriter(ctx, in.Destination))
		}
	}
	if m := s.cluster.View().Member(state.NodeID(in.Node)); m != nil && m.Ephemeral() {
		return errdefs.New(errdefs.ErrInvalid, m.Name+" is ephemeral, so backups cannot depend on it; choose a permanent node with --node")
	}
	if err := s.testWriters(ctx, in); err != nil {
		return err
	}
	return s.update(ctx, func(row *clusterpb.Backups) error {
		old := row.GetSchedule()
		if len(old.GetRecipients()) > 0 && len(in.Recipients) == 0 && !in.WithoutSecrets {
			return errdefs.New(errdefs.ErrInvalid, "backups without secrets would replace those that have them; give a --recipient, or --without-secrets")
		}
		row.Schedule = &clusterpb.BackupSchedule{
			Destination: in.Destination, Node: in.Node, EveryMs: in.EveryMS, Keep: uint32(in.Keep), Recipients: in.Recipients,
			WithoutSecrets: in.WithoutSecrets, SinceUnixMs: old.GetSinceUnixMs(),
		}
		moved := old.GetDestination() != in.Destination || !toS3 && old.GetNode() != in.Node
		if moved || old.GetPaused() {
			row.Files = nil
			row.Schedule.SinceUnixMs = s.cluster.Clock().Now().UnixMilli()
		}
		row.Attempt = nil
		row.Failure = ""
		row.Remedy = ""
		row.Failures = 0
		return nil
	})
}

// defaultWriter keeps a directory on its node, whichever node receives the request.
func (s *Scheduler) defaultWriter(ctx context.Context, dir string) state.NodeID {
	view := s.cluster.View()
	old := own(view).GetSchedule()
	if node := state.NodeID(old.GetNode()); old.GetDestination() == dir && view.Member(node) != nil {
		return node
	}
	return cmp.Or(cluster.Origin(ctx), s.cluster.ID())
}

func validate(in wire.BackupSchedule) error {
	var p errdefs.Problems
	if strings.HasPrefix(in.Destination, s3store.Scheme) {
		_, err := s3store.Parse(in.Destination)
		p.Check(err == nil, "destination: %w", err)
	} else {
		p.Check(filepath.IsAbs(in.Destination), "the destination must be an absolute directory on a node, or s3://BUCKET/PREFIX")
	}
	p.Check(len(in.Destination) <= maxText, "the destination is longer than %d bytes", maxText)
	p.Check(in.EveryMS >= 1000 && in.EveryMS <= maxEveryMS, "the interval must be between a second and a year")
	p.Check(in.Keep >= 1 && in.Keep <= maxKeep, "keep is %d, but must be between 1 and %d", in.Keep, maxKeep)
	p.Check(len(in.Recipients) <= maxRecipients, "at most %d recipients are allowed", maxRecipients)
	if len(in.Recipients) > 0 {
		p.Check(!in.WithoutSecrets, "a backup with recipients has the secrets; leave out either them or without_secrets")
		p = append(p, keys.CheckRecipients(in.Recipients))
	}
	return p.Err()
}

// testWriters asks the chosen node or else all live voters, because each of them may come to lead.
func (s *Scheduler) testWriters(ctx context.Context, in wire.BackupSchedule) error {
	var tests errgroup.Group
	for _, m := range s.cluster.View().Members() {
		mayWrite := in.Node == "" && m.Role == clusterpb.Role_ROLE_VOTER && s.cluster.Alive(m.ID)
		if string(m.ID) != in.Node && !mayWrite {
			continue
		}
		tests.Go(func() error {
			problem, err := s.test.Ask(ctx, m.ID, in.Destination)
			if err != nil {
				return errdefs.New(errdefs.ErrConflict, m.Name+" did not respond to the test of the destination; start it, or choose another --node")
			} else if problem != "" {
				return errdefs.New(errdefs.ErrInvalid, m.Name+" cannot keep backups there: "+problem)
			}
			return nil
		})
	}
	return tests.Wait()
}

// testHere writes, opens and deletes a small file. It first marks a directory as a destination.
func (s *Scheduler) testHere(ctx context.Context, text string) error {
	if !strings.HasPrefix(text, s3store.Scheme) {
		if within, err := filepath.Rel(s.writer.Dir, text); err == nil && filepath.IsLocal(within) {
			return errors.New("it is inside the data directory, and would be lost with it; choose another disk")
		}
		if err := markDirectory(text); err != nil {
			return err
		}
	}
	to, err := s.writer.openDestination(text)
	if err != nil {
		return err
	}
	defer to.close()
	name := "covey-test-" + rand.Text()
	if err := to.put(ctx, name, func(w io.Writer) error { _, err := io.WriteString(w, name); return err }); err != nil {
		return err
	}
	body, err := to.get(ctx, name)
	if err == nil {
		err = body.Close()
	}
	return errors.Join(err, to.remove(ctx, name))
}

// Delete ends the schedule. Its backups stay where they are.
func (s *Scheduler) Delete(ctx context.Context) error {
	return s.update(ctx, func(row *clusterpb.Backups) error {
		if row.GetSchedule() == nil {
			return errdefs.New(errdefs.ErrNotFound, "there is no backup schedule")
		}
		row.Schedule = nil
		row.Files = nil
		row.Attempt = nil
		row.Failure = ""
		row.Remedy = ""
		row.Failures = 0
		return nil
	})
}

// Saved records a backup that a client has stored.
func (s *Scheduler) Saved(ctx context.Context, in wire.SavedBackup) error {
	if len(in.Location) > maxText || in.Started.IsZero() || in.Started.Sub(s.cluster.Clock().Now()) > clockSlack {
		return errdefs.New(errdefs.ErrInvalid, fmt.Sprintf("started must lie in the past, and location must have at most %d bytes", maxText))
	}
	return s.update(ctx, func(row *clusterpb.Backups) error {
		row.LastGood = &clusterpb.BackupFile{Name: in.Location, StartedUnixMs: in.Started.UnixMilli(), Finished: true, Bytes: in.Bytes}
		return nil
	})
}

// update changes a copy of the cluster's own row, and commits it unless the row has changed meanwhile.
func (s *Scheduler) update(ctx context.Context, change func(*clusterpb.Backups) error) error {
	for try := 1; ; try++ {
		view, err := s.cluster.Consistent(ctx)
		if err != nil {
			return err
		}
		row := &clusterpb.Backups{ClusterId: string(view.ClusterID())}
		proto.Merge(row, own(view))
		if err := change(row); err != nil {
			return err
		}
		cmd := state.Create(row)
		if old := view.Backups(); old != nil {
			cmd = state.PutAt(row, old.GetRevision())
		}
		result, err := s.cluster.Propose(ctx, cmd)
		if err != nil {
			return err
		}
		// A refusal that leaves the row as it was is no conflict.
		if err := state.Refused(result); err == nil || try == maxConflicts || s.cluster.View().Backups() == view.Backups() {
			return err
		}
	}
}
