package rest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
)

// maxRisks is how many risks an error names.
const maxRisks = 10

// unconfirmedError refuses a command until the client repeats it with [wire.HeaderConfirm].
type unconfirmedError struct{ risk string }

func (e *unconfirmedError) Error() string {
	return fmt.Sprintf("this would %s; to confirm it, run the command with --yes, or send the header %s: true", e.risk, wire.HeaderConfirm)
}

// Confirm records the risks of a plan that the client has confirmed; see [deploy.Risks].
func (c *Request) Confirm(risks []string) { c.confirmed = risks }

// ConfirmAll is for a request whose very purpose includes every risk.
func (c *Request) ConfirmAll() { c.confirmsAll = true }

// RefuseUnconfirmed returns the error for a risk that a handler has found, unless the client has confirmed it.
// risk completes "this would", or is empty.
func (c *Request) RefuseUnconfirmed(risk string) error {
	if risk == "" || Header(c.R, wire.HeaderConfirm) == "true" {
		return nil
	}
	return &unconfirmedError{risk: risk}
}

// checkLosses refuses a command that would stop an instance with a database file. No confirmation overrides that, only a waiver.
// It asks for a confirmation if the command would take their task from waiting calls.
func (c *Request) checkLosses(cmd *clusterpb.Command) error {
	if !deploy.MayStopInstances(cmd) {
		return nil
	}
	before, err := c.router.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	after, _, refused := before.Simulate(cmd)
	if refused != nil { // the state refuses it too, or it is a retry
		return nil
	}
	if err := c.router.KeepDatabases(c.R.Context(), before, after, AppOf(c.R)); err != nil || cmd.GetCommitRelease() != nil { // a plan has asked
		return err
	}
	risk, err := c.router.StrandedCalls(c.R.Context(), before, after, AppOf(c.R))
	if err != nil {
		return err
	}
	return c.RefuseUnconfirmed(risk)
}

// checkRisks refuses a command that would open a guarded route or delete data, unless the client has confirmed that.
// It returns the state that it has judged by, or nil if there was nothing to judge.
func (c *Request) checkRisks(cmd *clusterpb.Command) (judged *state.View, _ error) {
	if !deploy.MayHaveRisks(cmd) || c.confirmsAll || Header(c.R, wire.HeaderConfirm) == "true" {
		return nil, nil
	}
	before, err := c.router.Control.Consistent(c.R.Context())
	if err != nil {
		return nil, err
	}
	after, _, refused := before.Simulate(cmd)
	if refused != nil { // the state refuses it too, unless it is a retry, which only the state can tell
		return before, nil
	}
	if risk := c.unconfirmed(before, after); risk != "" {
		return nil, &unconfirmedError{risk: risk}
	}
	return before, nil
}

// reportRace warns of the risks that checkRisks could not see, because other commands came between judged and this one's index.
func (c *Request) reportRace(judged *state.View, index state.Index) {
	if judged == nil || index <= judged.Index()+1 {
		return
	}
	now := c.router.Control.View()
	if now.Index() < index {
		var err error
		if now, err = c.router.Control.Consistent(c.R.Context()); err != nil {
			c.W.Header().Add(wire.HeaderWarning, "the change is committed, but was not compared with others at the same moment; check `covey trigger list`")
			return
		}
	}
	if risk := c.unconfirmed(judged, now); risk != "" {
		c.router.Logger.Warn().Str("app", string(AppOf(c.R))).Str("risk", risk).Msg("simultaneous changes took a risk")
		c.W.Header().Add(wire.HeaderWarning, "this change and another at the same moment are both committed, and together they "+risk+
			"; check `covey trigger list`, and undo what you did not want")
	}
}

// unconfirmed describes the risks between two states that the client has not confirmed. It returns "" if there are none.
func (c *Request) unconfirmed(before, after *state.View) string {
	risks := slices.DeleteFunc(deploy.Risks(before, after, AppOf(c.R)), func(risk string) bool { return slices.Contains(c.confirmed, risk) })
	if more := len(risks) - maxRisks; more > 0 {
		risks = append(risks[:maxRisks], fmt.Sprintf("make %d more such changes", more))
	}
	return strings.Join(risks, ", and ")
}
