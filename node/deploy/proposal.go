package deploy

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// tightMemory is the fraction of its limit beyond which a start leaves too little memory for calls.
	tightMemory = 0.75
	// tightForModel replaces it for a large package that has the default limit.
	tightForModel = 0.4
	// maxStartTimeout is the highest value of that setting.
	maxStartTimeout = 5 * time.Minute
	// firstEphemeralPort is Linux's default. A runtime's own listeners are beyond it.
	firstEphemeralPort = 32768
	// proposalTTL is how long a node keeps the proposal of a check for the node that has asked for it.
	proposalTTL = time.Minute
)

// StartCheckError is an [ErrCheckFailed] with the settings that would probably let the version start, if there are any.
type StartCheckError struct {
	Reason   string
	Proposal []wire.ProposedSetting
}

// Error returns the reason.
func (e *StartCheckError) Error() string { return e.Reason }

// Unwrap returns [ErrCheckFailed].
func (e *StartCheckError) Unwrap() error { return ErrCheckFailed }

// observed is what a start check has seen of an instance.
type observed struct {
	// limit and peak are its memory, and most is the highest limit that its node and its app allow, in bytes.
	limit, peak, most int64
	outOfMemory       bool
	// large means that its package has the size of a model with its libraries.
	large bool
	// cpu is how long its start has computed. stillBusy means that it had not finished when its time ran out.
	startTimeout, cpu time.Duration
	stillBusy         bool
	command           string
	// ports are those on which a web app listened, when it failed to become ready.
	ports []uint16
}

// proposeMemory returns a higher limit, if the instance needs one. A limit is no reservation, so it can be generous.
func proposeMemory(o observed) []wire.ProposedSetting {
	tight := tightMemory
	factor := int64(2)
	// A model's calls need several times what its start does. The mapped pages of its libraries and weights
	// are not in peak, but must fit too if this instance is the first to read them.
	if o.large && o.limit == state.DefaultMemory {
		tight = tightForModel
		factor = 4
	}
	var reason string
	switch {
	case o.outOfMemory: // it may need any amount
		factor *= 2
		reason = fmt.Sprintf("it ran out of its %s of memory as it started", setting.Rounded(o.limit))
	case float64(o.peak) > tight*float64(o.limit):
		reason = fmt.Sprintf("it uses %s of its %s of memory before its first call", setting.Rounded(o.peak), setting.Rounded(o.limit))
	default:
		return nil
	}
	limit := min(factor*o.limit, o.most>>20<<20)
	if limit <= o.limit {
		return nil
	}
	return []wire.ProposedSetting{{Name: "memory", Value: setting.Bytes(limit).String(), Reason: reason}}
}

// proposeStartTimeout returns a longer timeout for a start that computes for longer than it has. Such a
// start passes only while its node has CPUs to spare.
func proposeStartTimeout(o observed) []wire.ProposedSetting {
	took := o.cpu
	reason := fmt.Sprintf("its start computes for %v, and takes longer on a busy node", took.Round(time.Second))
	if o.stillBusy {
		took = executor.LongestStart(o.startTimeout)
		reason = fmt.Sprintf("it was still working on its start after %v", took)
	}
	minutes := min(math.Ceil(2*took.Minutes()), maxStartTimeout.Minutes())
	if took <= o.startTimeout || minutes <= o.startTimeout.Minutes() {
		return nil
	}
	return []wire.ProposedSetting{{Name: "startTimeout", Value: fmt.Sprint(minutes, "m"), Reason: reason}}
}

// propose returns the settings that an instance has shown a need for.
func propose(o observed) []wire.ProposedSetting {
	settings := append(proposeMemory(o), proposeStartTimeout(o)...)
	ports := slices.DeleteFunc(slices.Clone(o.ports), func(port uint16) bool { return port >= firstEphemeralPort || isDebuggerPort(port) })
	slices.Sort(ports)
	// If the command passes $PORT on, another listener is a helper's.
	if ports = slices.Compact(ports); len(ports) == 1 && !strings.Contains(o.command, "$PORT") {
		settings = append(settings, wire.ProposedSetting{
			Name: "env.PORT", Value: strconv.Itoa(int(ports[0])), Reason: "it ignores $PORT, and listens on this port instead",
		})
	}
	return settings
}

// isDebuggerPort knows the defaults of Delve, the JVM, debugpy and Node.js. Requests must never reach those.
func isDebuggerPort(port uint16) bool { return slices.Contains([]uint16{2345, 5005, 5678, 9229}, port) }

// findings are what a check on this node has shown, beyond its outcome.
type findings struct {
	proposal []wire.ProposedSetting
	advice   []string
}

// keepFindings records those of a check. failed is nil if the instance has started.
func (s *Instances) keepFindings(view *state.View, spec *executor.Spec, failed *executor.StartError) {
	o := observed{limit: spec.Memory, most: s.mostMemory(view, spec), startTimeout: spec.StartTimeout, command: spec.Handler}
	o.large = !spec.Image && spec.Source != nil && state.IsLarge(spec.Source.Config)
	var download string
	if failed != nil {
		o.outOfMemory = failed.OutOfMemory
		o.peak = failed.Memory
		o.stillBusy = failed.StillBusy
		o.ports = failed.Ports
		download = failed.Download
	} else {
		started := s.Executor.Started(spec.Key)
		o.peak = started.Memory
		o.cpu = started.CPU
		download = started.Download
	}
	found := &findings{proposal: propose(o), advice: downloadAdvice(download)}
	if len(found.proposal)+len(found.advice) == 0 {
		s.findings.Delete(spec.Nonce)
		return
	}
	nonce := spec.Nonce
	s.findings.Store(nonce, found)
	time.AfterFunc(proposalTTL, func() { s.findings.CompareAndDelete(nonce, found) })
}

// mostMemory returns the highest limit with which a version could be deployed to this node.
func (s *Instances) mostMemory(view *state.View, spec *executor.Spec) int64 {
	most := s.Executor.Memory().Limit
	if app := view.App(state.AppName(spec.App)); app != nil && app.Limits.GetMemoryBytes() > 0 {
		most = min(most, int64(app.Limits.GetMemoryBytes()))
	}
	return most
}

// downloadAdvice says how to package a model, if there is evidence that a start downloads one.
func downloadAdvice(evidence string) []string {
	if evidence == "" {
		return nil
	}
	return []string{"its start seems to download a model (" + evidence + "), so each instance would fetch and hold its own copy; " +
		"run `hf download NAME --local-dir model` in the function's folder, and load the model by that path; if you have done so, set HF_HUB_OFFLINE=1; see docs/guides/models.md"}
}

// findingsOf returns those of the latest check of the version with a nonce.
func (s *Instances) findingsOf(nonce uint64) findings {
	if kept, ok := s.findings.Load(nonce); ok {
		return *kept.(*findings)
	}
	return findings{}
}

func (s *Instances) proposalHere(_ context.Context, nonce uint64) ([]wire.ProposedSetting, error) {
	return s.findingsOf(nonce).proposal, nil
}

func (s *Instances) adviceHere(_ context.Context, nonce uint64) ([]string, error) {
	return s.findingsOf(nonce).advice, nil
}
