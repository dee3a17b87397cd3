package cluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/pki"
	"github.com/covey-dev/covey/cluster/state"
)

// maxSeedMembers limits the members sent to a joining node. It learns the rest from the
// state.
const maxSeedMembers = 16

// sign issues a certificate, locally on a voter and otherwise by forwarding to one. The
// signer authenticates the request itself, so it need not trust the forwarder.
func (c *Cluster) sign(ctx context.Context, req *clusterpb.SignRequest) (*clusterpb.SignResponse, error) {
	if c.creds.Authority().CanSign() {
		res, err := c.signHere(ctx, req)
		if !errors.Is(err, ErrTryAnother) {
			return res, err
		}
	}
	err := fmt.Errorf("sign: %w", ErrNoLeader)
	for _, voter := range c.signers() {
		conn, cerr := c.conns.get(voter)
		if cerr != nil {
			return nil, cerr
		}
		res, cerr := clusterpb.NewControlServiceClient(conn).Sign(ctx, req)
		if cerr == nil {
			return res, nil
		}
		if err = fromStatus(cerr); !askAnother(err) || ctx.Err() != nil {
			return nil, err
		}
	}
	return nil, err
}

// askAnother reports whether another voter might succeed after err.
func askAnother(err error) bool {
	refusals := []error{ErrBadCredential, ErrRemoved, ErrDenied, ErrNoDialBack, errNotMember, errNoRoom}
	return !slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
}

// signers returns the other voters, the leader first.
func (c *Cluster) signers() []state.NodeID {
	leader := c.Leader()
	var nodes []state.NodeID
	for _, m := range c.View().Members() {
		if m.ID == c.id.ID || m.Role != clusterpb.Role_ROLE_VOTER {
			continue
		}
		if m.ID == leader {
			nodes = append([]state.NodeID{m.ID}, nodes...)
		} else {
			nodes = append(nodes, m.ID)
		}
	}
	return nodes
}

// signHere validates a request against the state and signs it.
func (c *Cluster) signHere(ctx context.Context, req *clusterpb.SignRequest) (*clusterpb.SignResponse, error) {
	switch kind := req.GetKind().(type) {
	case *clusterpb.SignRequest_Join:
		return c.signJoin(ctx, kind.Join)
	case *clusterpb.SignRequest_Renew:
		return c.signRenewal(ctx, kind.Renew)
	default:
		return nil, fmt.Errorf("sign: unknown request: %w", ErrDenied)
	}
}

// signJoin adds a member and issues its certificate. Every step is idempotent, and a
// token use is counted once per node. The node ID is derived from the key, so a token
// cannot be used to impersonate a member.
func (c *Cluster) signJoin(ctx context.Context, req *clusterpb.JoinRequest) (*clusterpb.SignResponse, error) {
	node, err := pki.Requester(req.GetCsr())
	if err != nil {
		return nil, fmt.Errorf("join: %w: %w", ErrBadCredential, err)
	} else if string(node) != req.GetMember().GetId() {
		return nil, fmt.Errorf("join: %w: the node ID does not match the key", ErrBadCredential)
	}
	// The token may have just been created or revoked.
	view, err := c.Consistent(ctx)
	if err != nil {
		return nil, fmt.Errorf("join: %w", err)
	}
	token := view.TokenByHash(sha256.Sum256([]byte(req.GetSecret())))
	if token == nil || token.Kind != clusterpb.TokenKind_TOKEN_KIND_JOIN || token.ID != state.TokenID(req.GetTokenId()) {
		if c.cfg.OnBadJoin != nil {
			c.cfg.OnBadJoin(req.GetMember())
		}
		return nil, fmt.Errorf("join: unknown token: %w", ErrBadCredential)
	}
	expired := token.Expired(c.clock.Now())
	if token.Ephemeral && !expired && !token.Admits(node) { // the node will keep asking, which must not fill the log
		return nil, fmt.Errorf("join: %w: the token admits %d at a time", errNoRoom, token.Uses)
	}
	// Dial before the token is used up, and never for a token that the state is about to refuse.
	usable := token.Admits(node) && !expired
	if usable {
		if err := c.dialBack(ctx, req.GetMember()); err != nil {
			c.log.Warn().Err(err).Str("peer", string(node)).Msg("refused a join")
			return nil, err
		}
	}
	member := proto.CloneOf(req.GetMember())
	member.Ephemeral = token.Ephemeral
	if old := view.Member(node); old != nil {
		member.Ephemeral = old.Ephemeral()
	}
	ctx = WithActor(ctx, func() *clusterpb.Actor { return &clusterpb.Actor{Id: string(token.ID)} })
	commands := []*clusterpb.Command{
		{Op: &clusterpb.Command_UseJoinToken{UseJoinToken: &clusterpb.UseJoinToken{Id: req.GetTokenId(), Node: string(node)}}},
	}
	if view.Member(node) == nil { // a retry or a replay must not change the member's address
		put := &clusterpb.Command{Op: &clusterpb.Command_PutMember{PutMember: &clusterpb.PutMember{Member: member}}}
		// Nothing gives back the use of a node that never became a member.
		if err := joinRefusal(token, view.PreviewMember(put)); err != nil && usable {
			return nil, err
		}
		commands = append(commands, put)
	}
	for _, command := range commands {
		result, err := c.Propose(ctx, command)
		if err != nil {
			return nil, fmt.Errorf("join: %w", err)
		}
		if err := joinRefusal(token, result); err != nil {
			return nil, err
		}
	}
	c.log.Info().Str("peer", string(node)).Str("name", member.GetName()).Str("token", string(token.ID)).Msg("node joined")
	certificate, err := c.issue(req.GetCsr(), node)
	return &clusterpb.SignResponse{Certificate: certificate, Ephemeral: member.GetEphemeral()}, err
}

// joinRefusal returns the error for a refused step of a join, or nil.
func joinRefusal(token *state.Token, result *clusterpb.Result) error {
	switch err := state.Refused(result); {
	case token.Ephemeral && result.GetRefusal().GetCode() == clusterpb.RefusalCode_REFUSAL_CODE_LIMIT:
		return fmt.Errorf("join: %w: %w", errNoRoom, err)
	case err != nil:
		return fmt.Errorf("join: %w: %w", ErrBadCredential, err)
	}
	return nil
}

// signRenewal renews the certificate of a member, or certifies that the node was removed.
func (c *Cluster) signRenewal(ctx context.Context, req *clusterpb.RenewRequest) (*clusterpb.SignResponse, error) {
	node, err := pki.Requester(req.GetCsr())
	if err != nil {
		return nil, fmt.Errorf("renew: %w: %w", ErrBadCredential, err)
	}
	if errors.Is(c.admit(node), ErrUnknownNode) { // it may have just joined
		if _, err := c.Consistent(ctx); err != nil {
			return nil, fmt.Errorf("renew: look for node %s: %w", node, ErrTryAnother)
		}
	}
	res := new(clusterpb.SignResponse)
	switch err = c.admit(node); {
	case errors.Is(err, ErrRemoved):
		res.Removal, err = c.Authority().SignRemoval(node)
	case err != nil:
		err = fmt.Errorf("renew %s: %w", node, errNotMember)
	case c.View().Member(node) == nil:
		err = fmt.Errorf("renew: node %s is not in the state yet: %w", node, ErrTryAnother)
	default:
		res.Certificate, err = c.issue(req.GetCsr(), node)
	}
	return res, err
}

// issue signs csr with the CA key.
func (c *Cluster) issue(csr []byte, node state.NodeID) ([]byte, error) {
	certificate, err := c.Authority().Sign(csr, node, c.clock.Now())
	switch {
	case errors.Is(err, pki.ErrNoAuthority):
		return nil, fmt.Errorf("sign: %w", ErrTryAnother)
	case err != nil:
		return nil, fmt.Errorf("sign: %w: %w", ErrBadCredential, err)
	}
	return certificate, nil
}

// seedMembers returns the permanent members that a new node should contact, voters first.
func (c *Cluster) seedMembers() []*clusterpb.Member {
	var known []*clusterpb.Member
	peers := c.gossip.Peers()
	for _, voting := range []bool{true, false} {
		for _, m := range c.View().PermanentMembers() {
			if (m.Role == clusterpb.Role_ROLE_VOTER) != voting || len(known) >= maxSeedMembers {
				continue
			}
			known = append(known, &clusterpb.Member{
				Id: string(m.ID), Name: m.Name, PeerAddress: peerAddress(m, peers), GossipAddress: m.GossipAddress,
			})
		}
	}
	return known
}
