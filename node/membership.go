package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster"
	"github.com/covey-dev/covey/cluster/advertise"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/internal/textfile"
)

// checkDataDir decides whether this start creates, joins or resumes a cluster, and at which address.
// It runs first, so that a node that cannot start fails at once. It changes nothing, except to
// forget a departed node.
func (n *Node) checkDataDir(ctx context.Context) error {
	id, err := cluster.IDIn(n.cfg.DataDir)
	token, tokenErr := readJoinToken(n.cfg.Join)
	if errors.Is(err, cluster.ErrDeparted) && n.cfg.Join != "" {
		if tokenErr != nil {
			return tokenErr
		} else if token.Cluster != id {
			return fmt.Errorf("%s %w, %s; to join, use an empty data directory", n.cfg.DataDir, cluster.ErrForeign, id)
		}
		if err := cluster.Forget(n.cfg.DataDir); err != nil {
			return err
		}
		n.log.Info().Msg("joining again as a new ephemeral node")
		err = cluster.ErrNotInitialized
	}
	switch {
	case err == nil:
		if err := cluster.CheckBuild(ctx, n.cfg.forCluster()); err != nil {
			return err
		}
		if tokenErr == nil && token.Cluster != id {
			n.log.Warn().Msg("ignoring the join token of another cluster; to join that one, empty the data directory")
		}
		n.cfg.Init = false
		n.cfg.Join = ""
	case !errors.Is(err, cluster.ErrNotInitialized), n.cfg.Rejoin != "":
		return err
	case n.cfg.Init:
	case n.cfg.Join == "":
		return fmt.Errorf("%w: create a cluster with --init, or join one with --join TOKEN; in node.yaml, write `init: true` or `join: TOKEN`", err)
	case tokenErr != nil:
		return tokenErr
	default:
		n.cfg.Join = token.String()
		return n.cfg.chooseHost(ctx, token.Addresses)
	}
	return n.cfg.chooseHost(ctx, nil)
}

// readJoinToken parses Config.Join. A missing or empty file is not a bad credential, because
// a provisioning tool may be about to write it.
func readJoinToken(text string) (pki.JoinToken, error) {
	if path, ok := strings.CutPrefix(text, "@"); ok {
		raw, err := textfile.ReadFile(path)
		if err != nil {
			return pki.JoinToken{}, fmt.Errorf("read join token: %w", err)
		}
		text = string(raw)
		if text == "" {
			return pki.JoinToken{}, fmt.Errorf("read join token: %s is empty", path)
		}
	}
	token, err := pki.ParseJoinToken(text)
	if err != nil {
		return token, fmt.Errorf("%w: %w", cluster.ErrBadCredential, err)
	}
	return token, nil
}

// chooseHost sets the hosts to advertise. peers adds to the nodes in the data directory.
func (c *Config) chooseHost(ctx context.Context, peers []string) (err error) {
	for _, seed := range c.Seeds {
		peers = append(peers, cluster.WithPortOf(seed, c.Gossip))
	}
	if _, address, ok := strings.Cut(c.Rejoin, "@"); ok {
		peers = append(peers, cluster.WithPortOf(address, c.Peer))
	}
	choice := advertise.Config{
		DataDir: c.DataDir, Given: c.Advertise, Bind: c.Peer, Peers: slices.Concat(peers, cluster.PeersIn(c.DataDir)), Logger: c.Logger,
	}
	c.host, err = advertise.Choose(ctx, choice)
	if err != nil || !c.host.External {
		return err
	}
	c.Advertise = c.host.Name
	choice.Bind = c.Gossip
	c.gossipHost, err = advertise.ForGossip(ctx, choice, c.host.Name)
	return err
}

// endpoint says how to advertise a port. One that listens on a single address has no use for the
// chosen host, unless the operator gave that.
func (c *Config) endpoint(bind string) cluster.Endpoint {
	if host, _, _ := net.SplitHostPort(bind); host == "" || net.ParseIP(host).IsUnspecified() {
		return cluster.Endpoint{Bind: bind, Advertise: c.host.Name}
	}
	return cluster.Endpoint{Bind: bind, Advertise: c.Advertise}
}

// apiAddress returns the advertised host:port of the API.
func (n *Node) apiAddress() (string, error) {
	return n.cfg.endpoint(n.cfg.API).Advertised(n.listener.Addr())
}

func (n *Node) openCluster(ctx context.Context) error {
	cfg, err := n.clusterConfig()
	if err != nil {
		return err
	}
	switch {
	case n.cfg.Init:
		cfg.AdminToken = adminTokenFor(cfg.DataDir)
		created, err := cluster.Init(ctx, cfg)
		if err != nil {
			return err
		}
		n.AdminToken = created.AdminToken
	case n.cfg.Rejoin != "":
		err = cluster.Rejoin(ctx, cfg, n.cfg.Rejoin)
	case n.cfg.Join != "":
		err = cluster.Join(ctx, cfg, n.cfg.Join)
	}
	if err != nil {
		return err
	}
	if n.cluster, err = cluster.Open(cfg); err != nil {
		return err
	}
	n.onClose("cluster", n.cluster.Close)
	n.cfg.Clock = n.cluster.Clock() // all later components use the time that the voters agree on
	n.log = n.log.With().Str("node", string(n.cluster.ID())).Logger()
	if err := n.cfg.host.Remember(cfg.DataDir); err != nil { // a full disk must not prevent the start
		n.log.Warn().Err(err).Msg("failed to remember this node's address")
	}
	return nil
}
