// Package advertise chooses the host at which other machines reach a node, and remembers it in
// the data directory. It does not check that they can: a join does that.
// See cluster/DESIGN.md.
package advertise

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/internal/integrity"
)

// file holds the remembered Host, within the data directory.
const file = "address"

// ErrAmbiguous means that the operator must say which of the machine's addresses to advertise.
var ErrAmbiguous = errors.New("this machine has several addresses and no default route")

// Host is a host name or an IP address, without a port.
type Host struct {
	Name string `json:"host"`
	// External marks a host name, or an address that the machine did not have when the operator
	// gave it, as behind NAT. Only the operator can tell when it changes.
	External bool `json:"external,omitempty"`
}

// Config holds what Choose goes by. Only DataDir is required.
type Config struct {
	DataDir string
	// Given is the operator's choice.
	Given string
	// Bind is the host:port on which the node listens for its peers.
	Bind string
	// Peers are TCP addresses of other nodes, as host:port, best first.
	Peers []string
	// Lookup resolves this node's name. Nil means the system's resolver.
	Lookup func(ctx context.Context, network, host string) ([]net.IP, error)
	Logger zerolog.Logger
}

// Choose returns the host to advertise. It may block for a few seconds, and writes nothing.
func Choose(ctx context.Context, cfg Config) (Host, error) {
	networks := localNetworks()
	if cfg.Given != "" {
		return Host{Name: cfg.Given, External: !networks.has(cfg.Given)}, nil
	}
	last, err := remembered(cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		cfg.Logger.Warn().Err(err).Msg("failed to read the remembered address, choosing a new one")
	}
	bound, _ := netip.ParseAddrPort(cfg.Bind) // invalid without a host
	switch {
	case last.External:
		return last, nil
	case bound.Addr().IsGlobalUnicast():
		return Host{Name: bound.Addr().String()}, nil
	case networks.has(last.Name):
		return last, nil
	case last.Name == "":
		return first(ctx, cfg, networks)
	}
	if next := replacement(ctx, cfg.Peers, networks); next.IsValid() {
		cfg.Logger.Warn().Str("from", last.Name).Stringer("to", next).Msg("this machine's address has changed")
		return Host{Name: next.String()}, nil
	}
	cfg.Logger.Warn().Str("address", last.Name).Msg("this machine lacks its address; if that does not come up, restart with --advertise")
	return last, nil
}

// ForGossip returns the host that gossip announces for name. Gossip carries IP addresses, so a node
// resolves its own name, which Debian and Ubuntu map to 127.0.1.1. Such a name gives way to the address
// that the node would choose without it. cfg.Bind is the address of the gossip port.
func ForGossip(ctx context.Context, cfg Config, name string) (string, error) {
	if net.ParseIP(strings.Trim(name, "[]")) != nil || name == "localhost" || !cfg.isLoopback(ctx, name) {
		return name, nil
	}
	if bound, _, _ := net.SplitHostPort(cfg.Bind); bound != "" && !net.ParseIP(bound).IsUnspecified() {
		return bound, nil
	}
	for _, peer := range cfg.Peers[:min(len(cfg.Peers), peersTried)] {
		// A list of seeds that all machines share also names this one.
		if source, _, err := connect(ctx, "udp", peer); err == nil && !source.IsLoopback() {
			return source.String(), nil
		}
	}
	cfg.Peers = nil
	host, err := first(ctx, cfg, localNetworks())
	if err != nil {
		return "", fmt.Errorf("%s resolves to a loopback address here, such as 127.0.1.1 in /etc/hosts, and %w", name, err)
	}
	cfg.Logger.Warn().Str("name", name).Str("address", host.Name).
		Msg("this node's name resolves to loopback, so gossip uses this address; to choose another, fix /etc/hosts")
	return host.Name, nil
}

// isLoopback reports whether a name has a loopback address on this machine.
func (cfg Config) isLoopback(ctx context.Context, name string) bool {
	lookup := cfg.Lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupIP
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addresses, _ := lookup(ctx, "ip", name) // gossip reports a name that does not resolve
	return slices.ContainsFunc(addresses, net.IP.IsLoopback)
}

// Remember makes later calls of Choose prefer h. It forgets a loopback address, because a machine
// always has that, and would never advertise the network that it gets later.
func (h Host) Remember(dataDir string) error {
	if net.ParseIP(h.Name).IsLoopback() {
		h = Host{}
	}
	if last, _ := remembered(dataDir); last == h { // a damaged file is replaced
		return nil
	}
	data, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return integrity.WriteFile(filepath.Join(dataDir, file), append(data, '\n'))
}

func remembered(dataDir string) (h Host, _ error) {
	data, err := integrity.ReadFile(filepath.Join(dataDir, file))
	if err != nil {
		return Host{}, err
	}
	err = json.Unmarshal(data, &h)
	return h, err
}

// first chooses the address of a node that remembers none.
func first(ctx context.Context, cfg Config, networks networks) (Host, error) {
	var errs []error
	for _, peer := range cfg.Peers {
		source, _, err := connect(ctx, "udp", peer)
		if err == nil {
			return Host{Name: source.String()}, nil
		}
		errs = append(errs, err)
	}
	if len(errs) > 0 {
		return Host{}, fmt.Errorf("this machine has no route to the other nodes; check its network: %w", errors.Join(errs...))
	}
	switch candidates := networks.outward(ctx); len(candidates) {
	case 0:
		cfg.Logger.Warn().Msg("this machine has no network; restart the node before others join it")
		return Host{Name: networks.loopback()}, nil
	case 1:
		return Host{Name: candidates[0].String()}, nil
	default:
		return Host{}, fmt.Errorf("%w; set advertise to the one of %v that other machines reach", ErrAmbiguous, candidates)
	}
}

// replacement returns the address that takes the place of one that the machine no longer has, or
// an invalid one. A route is not enough: while a VPN is not up yet, the default route claims its
// network. So a peer must be on a local network, or accept a connection.
func replacement(ctx context.Context, peers []string, networks networks) netip.Addr {
	if candidates := networks.outward(ctx); len(peers) == 0 && len(candidates) == 1 {
		return candidates[0]
	}
	for _, peer := range peers[:min(len(peers), peersTried)] {
		if source, target, err := connect(ctx, "udp", peer); err == nil && networks.contain(target) {
			return source
		}
		if source, _, err := connect(ctx, "tcp", peer); err == nil {
			return source
		}
	}
	return netip.Addr{}
}
