package deploy

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// tightMemory is the fraction of its limit beyond which a start leaves too little memory for calls.
	tightMemory = 0.75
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
	// limit and peak are its memory, in bytes.
	limit, peak int64
	outOfMemory bool
	command     string
	// ports are those on which a web app listened, when it failed to become ready.
	ports []uint16
}

// propose returns the settings that an instance has shown a need for.
func propose(o observed) (settings []wire.ProposedSetting) {
	memory := func(times int64, reason string) {
		settings = append(settings, wire.ProposedSetting{Name: "memory", Value: setting.Bytes(times * o.limit).String(), Reason: reason})
	}
	if o.outOfMemory { // it may need any amount, and the limit is no reservation
		memory(4, fmt.Sprintf("it ran out of its %s of memory as it started", setting.Rounded(o.limit)))
	} else if float64(o.peak) > tightMemory*float64(o.limit) {
		memory(2, fmt.Sprintf("it uses %s of its %s of memory before its first call", setting.Rounded(o.peak), setting.Rounded(o.limit)))
	}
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

// keepProposal records what a check on this node has shown. failed is nil if the instance has started.
func (s *Instances) keepProposal(spec *executor.Spec, failed *executor.StartError) {
	o := observed{limit: spec.Memory, command: spec.Handler}
	if failed != nil {
		o.outOfMemory = failed.OutOfMemory
		o.ports = failed.Ports
	}
	for _, in := range s.Executor.Instances() {
		if failed == nil && in.Key == spec.Key {
			o.peak = max(o.peak, in.Memory)
		}
	}
	if settings := propose(o); len(settings) > 0 {
		s.proposals.Store(spec.Nonce, settings)
		time.AfterFunc(proposalTTL, func() { s.proposals.Delete(spec.Nonce) })
	}
}

// proposalHere returns the proposal of the latest check of the version with a nonce, or nil.
func (s *Instances) proposalHere(_ context.Context, nonce uint64) ([]wire.ProposedSetting, error) {
	kept, _ := s.proposals.Load(nonce)
	settings, _ := kept.([]wire.ProposedSetting)
	return settings, nil
}
