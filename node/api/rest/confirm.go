package rest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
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

// checkRisks refuses a command that would open a guarded route or drop an index, unless the client has confirmed that.
func (c *Request) checkRisks(cmd *clusterpb.Command) error {
	if !deploy.MayHaveRisks(cmd) || c.confirmsAll || Header(c.R, wire.HeaderConfirm) == "true" {
		return nil
	}
	before, err := c.router.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	after, _, refused := before.Simulate(cmd)
	if refused != nil { // the state refuses it too, unless it is a retry, which only the state can tell
		return nil
	}
	risks := slices.DeleteFunc(deploy.Risks(before, after, AppOf(c.R)), func(risk string) bool { return slices.Contains(c.confirmed, risk) })
	if len(risks) == 0 {
		return nil
	}
	if more := len(risks) - maxRisks; more > 0 {
		risks = append(risks[:maxRisks], fmt.Sprintf("make %d more such changes", more))
	}
	return &unconfirmedError{risk: strings.Join(risks, ", and ")}
}
