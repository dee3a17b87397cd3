package cli

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// auditCommand is `covey cluster audit`.
func auditCommand(sess *session) *cobra.Command {
	var query wire.AuditQuery
	var wide bool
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
			if wide {
				return sess.printTable(wideAuditTable(found.Items), found.Items)
			}
			return sess.printTable(auditTable(found.Items), found.Items)
		}),
	}
	f := cmd.Flags()
	f.StringVar(&query.Actor, "actor", "", "include only this actor: a token's ID or description, APP/FUNCTION, or anonymous")
	f.StringVar(&query.Object, "object", "", "include only this KIND or KIND/NAME, such as token or function/cart")
	f.StringVar(&query.Text, "contains", "", "text that a record must contain, in any case, such as APP/NAME or denied")
	f.StringVar(&query.Outcome, "outcome", "", "include only this outcome: ok, refused, denied or failed")
	f.BoolVar(&wide, "wide", false, "show whole IDs, and each request's address and node")
	sinceFlag(cmd, &query.Since)
	f.Var((*timeValue)(&query.Until), "until", "end time, in RFC 3339 or as a duration before now")
	limitFlag(cmd, &query.Limit, 200)
	completeFlag(cmd, "outcome", "ok", "refused", "denied", "failed")
	completeFlag(cmd, "object", strings.Fields("app backup bucket bus connection domain function grant node queue stream table token topic trigger")...)
	return cmd
}

// auditTable shortens descriptions, and the IDs of tokens and nodes, to fit 100 columns.
func auditTable(records []wire.AuditRecord) *table {
	const maxDescription = 17
	id := regexp.MustCompile(`^(token/|node/|cluster/)?(?:[0-9A-Z]{20}|[0-9a-f-]{30})(\w{6})$`)
	t := newTable("TIME", "ACTOR", "ACTION", "APP", "OBJECT", "OUTCOME", "DETAIL")
	for _, r := range records {
		if description := []rune(r.ActorDescription); len(description) > maxDescription {
			r.ActorDescription = string(description[:maxDescription-1]) + "…"
		}
		r.Actor = id.ReplaceAllString(r.Actor, "$1…$2")
		t.row(r.Time, auditActor(r), r.Action, r.App, id.ReplaceAllString(r.Object, "$1…$2"), r.Outcome, auditDetail(r))
	}
	return t
}

func wideAuditTable(records []wire.AuditRecord) *table {
	t := newTable("TIME", "ACTOR", "FROM", "NODE", "ACTION", "APP", "OBJECT", "OUTCOME", "DETAIL")
	for _, r := range records {
		t.row(r.Time, auditActor(r), r.Address, cmp.Or(r.NodeName, r.Node), r.Action, r.App, r.Object, r.Outcome, auditDetail(r))
	}
	return t
}

func auditActor(r wire.AuditRecord) string {
	if r.ActorDescription == "" {
		return r.Actor
	}
	return r.Actor + " (" + r.ActorDescription + ")"
}

func auditDetail(r wire.AuditRecord) string {
	details := []string{r.Reason, r.Detail}
	if r.Unverified {
		details = append(details, "as reported by a non-voter")
	}
	if r.Suppressed > 0 {
		details = append(details, fmt.Sprintf("%d more were suppressed", r.Suppressed))
	}
	return strings.Join(slices.DeleteFunc(details, func(s string) bool { return s == "" }), "; ")
}
