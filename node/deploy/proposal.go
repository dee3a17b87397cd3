package deploy

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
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
	// cpu is how long its start has computed. stillBusy means that it had not finished when its time ran out.
	startTimeout, cpu time.Duration
	stillBusy         bool
	command           string
	// ports are those on which a web app listened, when it failed to become ready.
	ports []uint16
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
	settings := proposeStartTimeout(o)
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
	database string
	tasks    []byte
}

// keepFindings records those of a check. failed is nil if the instance has started.
func (s *Instances) keepFindings(spec *executor.Spec, failed *executor.StartError) {
	o := observed{startTimeout: spec.StartTimeout, command: spec.Handler}
	var download, database string
	var tasks []byte
	if failed != nil {
		o.stillBusy = failed.StillBusy
		o.ports = failed.Ports
		download = failed.Download
	} else {
		started := s.Executor.Started(spec)
		o.cpu = started.CPU
		download = started.Download
		database = started.Database
		tasks = s.Executor.Tasks(spec)
	}
	found := &findings{proposal: propose(o), advice: downloadAdvice(download), database: database, tasks: tasks}
	if len(found.proposal)+len(found.advice)+len(tasks) == 0 && database == "" {
		s.findings.Delete(spec.Nonce)
		return
	}
	nonce := spec.Nonce
	s.findings.Store(nonce, found)
	time.AfterFunc(proposalTTL, func() { s.findings.CompareAndDelete(nonce, found) })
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

func (s *Instances) databaseHere(_ context.Context, nonce uint64) (string, error) {
	return s.findingsOf(nonce).database, nil
}

func (s *Instances) tasksHere(_ context.Context, nonce uint64) ([]byte, error) {
	return s.findingsOf(nonce).tasks, nil
}
