package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/covey-dev/covey/project/release"
)

// askAboutRename stops a deploy that may leave the triggers of a renamed function running beside the new ones. If the user
// answers that it replaces the old function, it plans again. --yes is no answer, because either one may be wrong.
func (d *deployFlags) askAboutRename(ctx context.Context, sess *session, r *release.Release) error {
	if d.replacesNone {
		return nil
	}
	for _, old := range r.FormerNames(ctx) {
		both := fmt.Sprintf("%s may be the new name of %s, whose triggers (%s) would keep running beside the new ones",
			r.Spec.Only, old.Function, strings.Join(old.Triggers, ", "))
		remedy := fmt.Sprintf("pass --replaces %s to remove %[1]s, or --replaces '' to keep both", old.Function)
		switch {
		case d.dryRun:
			sess.say("warning: the deploy will stop, because %s; %s", both, remedy)
		case !d.interactive:
			return usagef("nothing was changed, because %s; %s", both, remedy)
		case sess.prompt(ctx, fmt.Sprintf("%s.\nDoes %s replace %s?", both, r.Spec.Only, old.Function)):
			d.Replaces = old.Function // the deploy may start again
			r.Spec.Replaces = old.Function
			return r.Compare(ctx)
		case !sess.prompt(ctx, "Keep both running?"):
			return errDeclined
		}
	}
	d.replacesNone = true
	return nil
}
