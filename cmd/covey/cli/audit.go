package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// auditCommand is `covey cluster audit`.
func auditCommand(sess *session) *cobra.Command {
	var query wire.AuditQuery
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Show who changed what, and who was denied",
		Long: `Show the newest records of the audit log, in the order in which they were written. The
log has every change, and a rate-limited sample of denials and of reads of backups.

Without --app, the command shows everything that the token may see. --limit 0 shows all
matching records.`,
		Example: `  covey cluster audit --since 1d
  covey cluster audit --app shop --object function/cart
  covey cluster audit --actor ci --since 7d --limit 0 -o json
  covey cluster audit --outcome denied`,
		Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if cmd.Flags().Changed("app") { // a default app must not hide records
				query.App = sess.appName
			}
			found, err := c.Audit(cmd.Context(), query)
			if err != nil {
				return fmt.Errorf("read the audit log: %w", err)
			}
			if found.More {
				sess.say("older records exist; use --limit or --until to see them")
			}
			slices.Reverse(found.Items)
			return sess.printTable(auditTable(found.Items), found.Items)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&query.Actor, "actor", "", "include only this actor: a token's ID or description, APP/FUNCTION, or anonymous")
	f.StringVar(&query.Object, "object", "", "include only this KIND or KIND/NAME, such as token or function/cart")
	f.StringVar(&query.Outcome, "outcome", "", "include only this outcome: ok, refused, denied or failed")
	sinceFlag(cmd, &query.Since)
	f.Var((*timeValue)(&query.Until), "until", "end time, in RFC 3339 or as a duration before now")
	limitFlag(cmd, &query.Limit, 200)
	completeFlag(cmd, "outcome", "ok", "refused", "denied", "failed")
	completeFlag(cmd, "object", strings.Fields("app backup bucket bus connection domain function grant node queue stream table token topic trigger")...)
	return cmd
}

func auditTable(records []wire.AuditRecord) *table {
	t := newTable("TIME", "ACTOR", "FROM", "NODE", "ACTION", "APP", "OBJECT", "OUTCOME", "DETAIL")
	for _, r := range records {
		if r.ActorDescription != "" {
			r.Actor += " (" + r.ActorDescription + ")"
		}
		details := []string{r.Reason, r.Detail}
		if r.Unverified {
			details = append(details, "as reported by a non-voter")
		}
		if r.Suppressed > 0 {
			details = append(details, fmt.Sprintf("%d more were suppressed", r.Suppressed))
		}
		details = slices.DeleteFunc(details, func(s string) bool { return s == "" })
		t.row(r.Time, r.Actor, r.Address, cmp.Or(r.NodeName, r.Node), r.Action, r.App, r.Object, r.Outcome, strings.Join(details, "; "))
	}
	return t
}
