package cli

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// backupScheduleCommand is `covey backup schedule`.
func backupScheduleCommand(sess *session) *cobra.Command {
	return group("schedule", "Back up regularly to a directory or an S3 store", setScheduleCommand(sess), &cobra.Command{
		Use: "show", Short: "Show the schedule, its backups and its problems", Example: "  covey backup schedule show", Args: none,
		RunE: withBackups(sess, func(b *wire.Backups) error { return showBackups(sess, b) }),
	}, &cobra.Command{
		Use: "delete", Short: "End the schedule, and keep its backups", Example: "  covey backup schedule delete", Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if err := c.DeleteBackupSchedule(cmd.Context()); err != nil {
				return fmt.Errorf("delete the backup schedule: %w", err)
			}
			sess.say("deleted the backup schedule; its backups stay until you delete them")
			return nil
		}),
	})
}

// listBackupsCommand is `covey backup list`.
func listBackupsCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the backups that the schedule has made", Example: "  covey backup list", Args: none,
		RunE: withBackups(sess, func(b *wire.Backups) error {
			t := newTable("LOCATION", "NODE", "AGE", "SIZE", "SKIPPED BLOBS")
			for _, f := range b.Files {
				t.row(f.Location, f.Node, time.Duration(f.AgeMS)*time.Millisecond, size(f.Bytes), f.Skipped)
			}
			if b.Schedule == nil {
				defer sess.say("there is no schedule; see `covey backup schedule set --help`")
			}
			return sess.printTable(t, append([]wire.BackupFile{}, b.Files...))
		}),
	}
}

func withBackups(sess *session, show func(*wire.Backups) error) runFunc {
	return sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		backups, err := c.BackupSchedule(cmd.Context())
		if err != nil {
			return fmt.Errorf("read the backup schedule: %w", err)
		}
		return show(backups)
	})
}

func setScheduleCommand(sess *session) *cobra.Command {
	var in wire.BackupSchedule
	every := 24 * time.Hour
	cmd := &cobra.Command{
		Use: "set DESTINATION", Short: "Create or replace the schedule, and start a backup",
		Long: `Test DESTINATION, replace the cluster's backup schedule, and start a backup. The cluster reads
each backup back and verifies it, and only then deletes the oldest beyond --keep. It deletes only
files that this schedule wrote.

A directory is an absolute path on one node: --node, or else the node that first receives it.
The leader writes to s3://BUCKET/PREFIX?endpoint=URL, so every node needs AWS's usual credentials
in its own environment, unless you choose a --node.

To be able to restore secrets, variables and access keys, give a --recipient. If the cluster has such values
and you give none, the schedule runs, but its backups are not good, and the command exits with 1.
To accept that loss, pass --without-secrets.
If there is a schedule, all flags but --node default to its values.`,
		Example: "  covey backup schedule set /mnt/backups --node node-1 --recipient age1...\n" +
			"  covey backup schedule set 's3://backups/covey?endpoint=https://s3.example.com' --every 6h --keep 28",
		Args: exactly(1, "a DESTINATION"),
	}
	cmd.RunE = sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		in.Destination = args[0]
		in.EveryMS = every.Milliseconds()
		current, err := c.BackupSchedule(cmd.Context())
		if err != nil {
			return fmt.Errorf("read the backup schedule: %w", err)
		}
		keepSchedule(&in, current.Schedule, cmd.Flags().Changed)
		backups, err := c.PutBackupSchedule(cmd.Context(), in)
		if err != nil {
			return fmt.Errorf("create the backup schedule: %w", err)
		}
		sess.say("a backup starts now; `covey backup schedule show` has the result")
		if err := showBackups(sess, backups); err != nil || !backups.LosesSecrets {
			return err
		}
		return errors.New("the schedule runs, but its backups cannot restore secrets, variables and access keys; " + needsRecipient)
	})
	cmd.Flags().Var((*durationValue)(&every), "every", "time between two backups")
	cmd.Flags().IntVar(&in.Keep, "keep", 7, "number of complete backups to keep")
	cmd.Flags().StringVar(&in.Node, "node", "", "node that writes the backups")
	recipientFlags(cmd, &in.Recipients, &in.WithoutSecrets)
	return cmd
}

// keepSchedule copies the settings that no flag gives from old, which may be nil. The defaults would delete
// backups, and leave the key out of new ones. The node is left out, because it may have been replaced.
func keepSchedule(in, old *wire.BackupSchedule, given func(flag string) bool) {
	if old == nil {
		return
	}
	if !given("every") {
		in.EveryMS = old.EveryMS
	}
	if !given("keep") {
		in.Keep = old.Keep
	}
	if !given("recipient") && !given("without-secrets") {
		in.Recipients = old.Recipients
		in.WithoutSecrets = old.WithoutSecrets
	}
}

func showBackups(sess *session, b *wire.Backups) error {
	s := b.Schedule
	if s == nil {
		return sess.printTable(newTable("schedule", "none; see `covey backup schedule set --help`"), b)
	}
	t := newTable("destination", s.Destination)
	t.row("written by", cmp.Or(s.Node, "the leader"))
	t.row("every", (time.Duration(s.EveryMS) * time.Millisecond).String())
	t.row("keep", s.Keep)
	t.row("recipients", strings.Join(s.Recipients, " "))
	if b.Running != nil {
		t.row("running", fmt.Sprintf("on %s since %s", b.Running.Node, cell(b.Running.Started)))
	} else {
		t.row("next", b.Next)
	}
	for _, f := range b.Files {
		t.row("backup", describeBackup(&f))
	}
	for _, p := range b.Problems {
		t.row(p.Severity, p.String())
	}
	return sess.printTable(t, b)
}

// describeBackup accepts nil.
func describeBackup(f *wire.BackupFile) string {
	if f == nil {
		return "none; see `covey backup --help`"
	}
	text := fmt.Sprintf("%v ago, %s, %s", time.Duration(f.AgeMS)*time.Millisecond, size(f.Bytes), f.Location)
	if f.Node != "" {
		text += " (" + f.Node + ")"
	}
	if f.Skipped > 0 {
		text += fmt.Sprintf(", skipped %d blobs", f.Skipped)
	}
	return text
}
