package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/netpolicy"
)

// MaxNodeAddresses limits Member.Addresses.
const MaxNodeAddresses = 64

// NetworkRules returns the rules for all apps, or nil.
func (v *View) NetworkRules() *clusterpb.NetworkRules { return v.network }

// NetworkPolicy combines a version's network list with the current rules of its app and of
// the cluster.
func (v *View) NetworkPolicy(app AppName, cfg *clusterpb.VersionConfig) netpolicy.Policy {
	rules := v.Limits(app).GetNetwork()
	p := netpolicy.Policy{
		App: string(app), Allow: cfg.GetNetwork(), Private: rules.GetPrivate(), ClusterPrivate: v.network.GetPrivate(),
		AppCeiling: rules.GetCeiling(), ClusterCeiling: v.network.GetCeiling(),
	}
	for _, fallback := range [][]string{rules.GetDefault(), v.network.GetDefault(), {netpolicy.Internet}} {
		if len(p.Allow) == 0 {
			p.Allow = fallback
		}
	}
	return p
}

// WithNetworkRules returns cfg, or a copy of it, whose NetworkRestricted reflects the
// current rules.
func (v *View) WithNetworkRules(app AppName, cfg *clusterpb.VersionConfig) *clusterpb.VersionConfig {
	if policy := v.NetworkPolicy(app, cfg); policy.Restricted() != cfg.GetNetworkRestricted() {
		cfg = proto.CloneOf(cfg)
		cfg.NetworkRestricted = policy.Restricted()
	}
	return cfg
}

// ServesNetwork reports whether the node may give cfg the network that it asks for.
func (m *Member) ServesNetwork(cfg *clusterpb.VersionConfig) bool {
	return m.Network == clusterpb.NetworkMode_NETWORK_MODE_ENFORCED ||
		m.Network == clusterpb.NetworkMode_NETWORK_MODE_UNRESTRICTED && !cfg.GetNetworkRestricted()
}

// checkNetwork refuses a list that the rules contradict. Ceilings merely narrow a default.
// The order of commands does not matter, because nodes check each connection against the current rules.
func (v *View) checkNetwork(app AppName, cfg *clusterpb.VersionConfig) *clusterpb.Refusal {
	policy := v.NetworkPolicy(app, cfg)
	if err := policy.CheckDeploy(); err != nil && len(cfg.GetNetwork()) > 0 {
		return refuse(clusterpb.RefusalCode_REFUSAL_CODE_LIMIT, "%v", err)
	}
	return nil
}

func (tx txn) putNetworkRules(rules *clusterpb.NetworkRules) *clusterpb.Refusal {
	tx.network = rules
	tx.applyNetworkRules("*")
	return nil
}

// applyNetworkRules updates which versions need a node that enforces the rules, after those of an
// app, a pattern, or with "*" the cluster, have changed.
func (tx txn) applyNetworkRules(app AppName) {
	for old := range all(tx.functions, app.keys()) {
		f := old.clone()
		for i, v := range f.Versions {
			if cfg := tx.WithNetworkRules(f.App, v.Config); cfg != v.Config {
				changed := *v
				changed.Config = cfg
				f.Versions[i] = &changed
			}
		}
		if !slices.Equal(f.Versions, old.Versions) {
			tx.setFunction(f)
		}
	}
}

func (p *problems) networkRules(rules *clusterpb.NetworkRules) {
	p.network("--default-network", rules.GetDefault())
	p.network("--max-network", rules.GetCeiling())
	p.network("--private-network", rules.GetPrivate())
}

func (p *problems) network(flag string, list netpolicy.List) {
	err := list.Validate()
	p.check(err == nil, "%s: %w", flag, err)
}
