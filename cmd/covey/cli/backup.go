package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/blob/s3store"
	"github.com/covey-dev/covey/cluster/raftgroup"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/node"
	"github.com/covey-dev/covey/node/backup"
	"github.com/covey-dev/covey/node/client"
)

// backupCommand is `covey backup`.
func backupCommand(sess *session) *cobra.Command {
	var recipients []string
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up the cluster",
		Long: `Write a consistent backup of the cluster's state and code to FILE, or to standard output
if FILE is -. FILE may also be s3://BUCKET/KEY?endpoint=URL, with AWS's usual credentials.
The file appears only when it is complete. It holds all code and objects, even if the cluster
keeps them in an S3 store.

Secrets, variables and access keys stay sealed. To be able to restore them, give a --recipient:
the backup then carries the sealing key, encrypted to it. The rest is not encrypted.`,
		Example: "  age-keygen -o backup.key   # prints the recipient\n  covey backup covey.backup --recipient age1...\n  covey backup - | ssh vault 'cat > covey.backup'\n  covey backup 's3://backups/monday?endpoint=https://s3.example.com'",
		Args:    exactly(1, "FILE"),
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			write := func(w io.Writer) error {
				warning, err := c.Backup(cmd.Context(), w, recipients...)
				if err != nil {
					return fmt.Errorf("back up: %w", err)
				} else if warning != "" {
					fmt.Fprintf(sess.env.Stderr, "warning: %s; add --recipient\n", warning)
				}
				return nil
			}
			if args[0] == "-" {
				return write(sess.env.Stdout)
			}
			if strings.HasPrefix(args[0], s3store.Scheme) {
				return uploadBackup(cmd.Context(), sess, args[0], write)
			}
			if err := fsync.Replace(args[0], write); err != nil {
				return err
			}
			info, err := os.Stat(args[0])
			if err != nil {
				return err
			}
			sess.say("wrote %s (%d bytes)", args[0], info.Size())
			return nil
		}),
	}
	cmd.Flags().StringArrayVar(&recipients, "recipient", nil, "age public key that can recover the sealing key (repeatable)")
	return cmd
}

// openS3 returns a client for the object at url.
func openS3(url string) (*s3store.Store, s3store.Location, error) {
	at, err := s3store.Parse(url)
	if err != nil {
		return nil, at, &usageError{err}
	} else if at.Path == "" {
		return nil, at, usagef("%s names no object; use %[1]s/NAME", at)
	}
	s, err := s3store.New(at)
	return s, at, err
}

// uploadBackup streams a backup to an S3 store.
func uploadBackup(ctx context.Context, sess *session, url string, write func(io.Writer) error) error {
	s, at, err := openS3(url)
	if err != nil {
		return err
	}
	defer s.Close()
	r, w := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { w.CloseWithError(write(w)) })
	n, err := s.Upload(ctx, "", r)
	r.CloseWithError(err)
	writer.Wait()
	if err == nil {
		sess.say("wrote %s (%d bytes)", at, n)
	}
	return err
}

// restoreCommand is `covey restore`. It writes directly to a data directory, because
// the cluster does not exist yet.
func restoreCommand(sess *session) *cobra.Command {
	d := newDaemon()
	var identity string
	var opts backup.RestoreOptions
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Create a new cluster from a backup",
		Long: `Initialize an empty data directory as the first node of a new cluster, with the
functions, tokens and data from a backup. Usage is restored up to the last full hour.
If FILE is -, read standard input. FILE may also be s3://BUCKET/KEY?endpoint=URL.
Code and objects go to this node's disk or, with --blob-store, to a new prefix in that store.

The node and the cluster get new IDs. Secrets, variables and access keys need the --identity
of one of the backup's recipients; otherwise the command lists what is lost.
Afterwards, run "covey start" and join the other machines.`,
		Example: "  covey restore covey.backup --identity backup.key && covey start",
		Args:    exactly(1, "FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := d.config(sess)
			if err != nil {
				return err
			}
			if identity != "" {
				if opts.Identity, err = os.ReadFile(identity); err != nil {
					return usagef("read identity: %w", err)
				}
			}
			in := sess.env.Stdin
			if strings.HasPrefix(args[0], s3store.Scheme) {
				s, _, err := openS3(args[0])
				if err != nil {
					return err
				}
				defer s.Close()
				body, _, err := s.Get(cmd.Context(), "")
				if err != nil {
					return fmt.Errorf("read backup: %w", err)
				}
				defer body.Close()
				in = body
			} else if args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return usagef("read backup: %w", err)
				}
				defer f.Close()
				in = f
			}
			restored, err := node.Restore(cmd.Context(), cfg, in, opts)
			if err != nil {
				return fmt.Errorf("restore: %w", err)
			}
			for _, lost := range restored.Lost {
				fmt.Fprintf(sess.env.Stderr, "warning: %s was not restored, for lack of the sealing key\n", lost)
			}
			sess.say("restored into %s; run covey start", cfg.DataDir)
			return nil
		},
	}
	d.identityFlags(cmd.Flags())
	d.logFlags(cmd.Flags())
	d.blobFlags(cmd.Flags())
	cmd.Flags().StringVar(&identity, "identity", "", "file from age-keygen that decrypts the backup's sealing key")
	cmd.Flags().BoolVar(&opts.WithoutKey, "without-key", false, "restore without the identity, and lose secrets, variables and access keys")
	cmd.MarkFlagsMutuallyExclusive("identity", "without-key")
	return cmd
}

// recoverCommand is `covey recover`. It requires --yes because it discards writes that
// only the lost voters stored.
func recoverCommand(sess *session) *cobra.Command {
	d := newDaemon()
	var apply bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster that has permanently lost its quorum",
		Long: `Make this node the only voter, using the data on its disk. Do this only if the other
voters are permanently lost: changes that only they stored are discarded, and their
IDs can never rejoin.

Stop the surviving node with the longest log and run the command there. Without --yes,
it is a dry run.

On a cluster's only node, it also rebuilds damaged Raft files from the readable data,
and reports which log entries are lost.`,
		Example: "  covey recover --data-dir /var/lib/covey\n  covey recover --yes",
		Args:    none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := d.config(sess)
			if err != nil {
				return err
			}
			report, err := node.Recover(cmd.Context(), cfg, !apply)
			if err != nil {
				return fmt.Errorf("recover: %w", err)
			}
			if sess.json() {
				return sess.printJSON(report)
			}
			t := newTable("log", fmt.Sprintf("%d to %d, term %d, snapshot at %d", report.First, report.Last, report.Term, report.Snapshot))
			t.row("commands replayed", report.Replayed)
			for _, id := range report.Removed {
				t.row("retired node ID", id)
			}
			for _, s := range report.Salvaged {
				t.row("damage", s.Damage)
				t.row("salvage", describeSalvage(s))
			}
			if report.Backup != "" {
				t.row("old log kept in", report.Backup)
			}
			if err := t.write(sess.env.Stdout); err != nil {
				return err
			}
			if !apply {
				_, err = io.WriteString(sess.env.Stderr, "nothing was changed; run again with --yes to apply\n")
			}
			return err
		},
	}
	d.identityFlags(cmd.Flags())
	d.logFlags(cmd.Flags())
	cmd.Flags().BoolVarP(&apply, "yes", "y", false, yesHelp)
	return cmd
}

func describeSalvage(s *raftgroup.Salvaged) string {
	switch {
	case s.Kept == 0:
		return "all queues, streams, buckets and tables are lost; restore a backup instead if you have one"
	case s.Written == 0:
		return fmt.Sprintf("keeps the log up to entry %d; the last entry written is unknown", s.Kept)
	case s.Kept < s.Written:
		return fmt.Sprintf("any writes in entries %d to %d are lost", s.Kept+1, s.Written)
	}
	return "keeps all data"
}
