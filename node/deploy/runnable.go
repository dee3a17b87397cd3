package deploy

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor/sandbox"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	noManagedRuntimes = "cannot run managed runtimes, which need a sandbox with namespaces (see `covey doctor`)"
	// maxStranded is how many functions the status names.
	maxStranded = 20
)

// explain extends a "no node can run this" refusal with each node's reason. It returns
// other errors unchanged.
func explain(view *state.View, err error, cfg *clusterpb.VersionConfig) error {
	refused, ok := errors.AsType[*state.RefusalError](err)
	if !ok || refused.Code != clusterpb.RefusalCode_REFUSAL_CODE_NO_NODE {
		return err
	}
	members := view.Members()
	reasons, _, runtime := groupByReason(members, cfg)
	if reasons == "" {
		return err // an eligible node has just joined
	}
	text := "no node can run it; " + reasons
	if needs := runtimeinfo.Of(cfg.GetRuntime()).Needs; needs != "" && runtime {
		text += "; install " + needs + " in /usr/local/bin or /usr/bin of a node and restart its daemon"
	}
	if slices.ContainsFunc(members, func(m *state.Member) bool { return labelMismatch(m, cfg) != "" }) {
		text += "; label a node with covey node update NODE --node-label NAME=VALUE"
	}
	return errdefs.New(ErrNoNode, text)
}

// runnableWarnings warns if only some nodes can run a version, since that reduces its
// fault tolerance.
func (d *Deployer) runnableWarnings(cfg *clusterpb.VersionConfig) []string {
	members := d.View().Members()
	reasons, able, _ := groupByReason(members, cfg)
	if reasons == "" || len(able) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("only %d of %d nodes can run it (%s); %s", len(able), len(members), summarizeNames(able), reasons)}
}

// groupByReason groups the members that cannot run a version by reason. It also returns
// those that can, and whether a missing runtime is among the reasons.
func groupByReason(members []*state.Member, cfg *clusterpb.VersionConfig) (reasons string, able []string, runtime bool) {
	var order []string
	who := map[string][]string{}
	for _, m := range members {
		why := ineligibleReason(m, cfg)
		if why == "" {
			able = append(able, m.Name)
			continue
		}
		runtime = runtime || lacksRuntime(m, cfg)
		if who[why] == nil {
			order = append(order, why)
		}
		who[why] = append(who[why], m.Name)
	}
	for i, why := range order {
		order[i] = summarizeNames(who[why]) + ": " + why
	}
	return strings.Join(order, "; "), able, runtime
}

// ineligibleReason returns why a node cannot run a version, or "". It mirrors
// state.Member.Eligible.
func ineligibleReason(m *state.Member, cfg *clusterpb.VersionConfig) string {
	builtFor := m.Artifact(cfg).GetInterpreter()
	switch {
	case m.Eligible(cfg):
		return ""
	case cfg.GetBase() != "" && !slices.Contains(m.Runtimes, state.ManagedRuntime):
		return noManagedRuntimes
	case lacksRuntime(m, cfg):
		has := "no runtime at all"
		if len(m.Runtimes) > 0 {
			has = "only " + strings.Join(m.Runtimes, ", ")
		}
		return fmt.Sprintf("no %s, %s", cfg.GetRuntime(), has)
	case state.IsImage(cfg) && !slices.Contains(m.Runtimes, state.ImageRuntime):
		return "cannot run container images (its log says why when it starts)"
	case m.Artifact(cfg) == nil:
		var machines []string
		for _, a := range cfg.GetArtifacts() {
			machines = append(machines, a.GetOs()+"/"+a.GetArch())
		}
		return fmt.Sprintf("%s/%s, and the code is for %s", m.OS, m.Arch, strings.Join(machines, ", "))
	case m.Interpreter(builtFor) != builtFor:
		return fmt.Sprintf("%s, and the code was built for %s", cmp.Or(m.Interpreter(builtFor), "no interpreter"), builtFor)
	case m.SandboxLevel < int(cfg.GetMinSandbox()):
		return fmt.Sprintf("sandbox level %s, and the function wants %s", sandbox.Level(m.SandboxLevel), sandbox.Level(cfg.GetMinSandbox()))
	case !m.ServesNetwork(cfg) && cfg.GetNetworkRestricted():
		return "cannot enforce the function's network list or ceiling (see `covey doctor`)"
	case !m.ServesNetwork(cfg):
		return "cannot enforce network rules, and was started without --unrestricted-network"
	default:
		return labelMismatch(m, cfg)
	}
}

func lacksRuntime(m *state.Member, cfg *clusterpb.VersionConfig) bool {
	return !slices.Contains(m.Runtimes, cfg.GetRuntime()) && !strings.HasPrefix(cfg.GetBase(), cfg.GetRuntime())
}

// Stranded warns of the live versions that no node can run, and of the nodes for which their runtimes have no image.
// A version whose selector matches no member is not stranded: it waits for machines.
func Stranded(view *state.View) (alerts []wire.Alert) {
	members := view.Members()
	bases := map[string]bool{}
	for _, f := range view.Functions("") {
		for _, ver := range f.Versions {
			if !f.Aliased(ver.Key.Number) {
				continue
			}
			bases[ver.Config.GetBase()] = true
			if view.Unmatched(ver.Config) || slices.ContainsFunc(members, func(m *state.Member) bool { return m.Eligible(ver.Config) }) {
				continue
			}
			reasons, _, _ := groupByReason(members, ver.Config)
			alerts = append(alerts, wire.Alert{
				Function: f.Key().String(),
				Severity: wire.Warning, Text: fmt.Sprintf("no node can run function %s (%s)", ver.Key, reasons),
				Remedy: "deploy it again, or add a node that fits; with `covey runtime install`, it does not depend on the nodes' interpreters",
			})
		}
	}
	if more := len(alerts) - maxStranded; more > 0 {
		alerts = append(alerts[:maxStranded], wire.Alert{Severity: wire.Warning, Text: fmt.Sprintf("no node can run %d more functions", more), Remedy: alerts[0].Remedy})
	}
	for _, r := range view.Runtimes() {
		i := slices.IndexFunc(members, func(m *state.Member) bool { return m.Artifact(r.GetCurrent()) == nil })
		if i >= 0 && bases[r.GetName()] {
			alerts = append(alerts, wire.Alert{
				Severity: wire.Warning, Text: fmt.Sprintf("runtime %s has no image for %s, so %s cannot run its functions", r.GetName(), members[i].Arch, members[i].Name),
				Remedy: "run `covey runtime install " + r.GetName() + "` again, with an image for that architecture too",
			})
		}
	}
	return alerts
}

// labelMismatch describes the selected labels that a node lacks.
func labelMismatch(m *state.Member, cfg *clusterpb.VersionConfig) string {
	var wrong []string
	for _, name := range slices.Sorted(maps.Keys(cfg.GetNodeSelector())) {
		want := cfg.GetNodeSelector()[name]
		has, ok := m.Labels[name]
		switch {
		case !ok:
			wrong = append(wrong, fmt.Sprintf("no label %s=%s", name, want))
		case has != want:
			wrong = append(wrong, fmt.Sprintf("label %s=%s, and the function wants %s=%s", name, has, name, want))
		}
	}
	return strings.Join(wrong, ", ")
}

// summarizeNames lists the first few names and counts the rest.
func summarizeNames(names []string) string {
	const limit = 5
	slices.Sort(names)
	if more := len(names) - limit; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), more)
	}
	return strings.Join(names, ", ")
}
