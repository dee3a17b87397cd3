package cli

import (
	"cmp"
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// caCommand is `covey cluster ca`.
func caCommand(sess *session) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ca",
		Short: "Print the certificate of the cluster's CA, or replace the CA",
		Long: `Print the certificate of the cluster's CA in PEM. Other clients need it to verify the
API: curl as --cacert, Prometheus as ca_file, and AWS's clients as AWS_CA_BUNDLE.
During a rotation, it prints the new CA.`,
		Example: "  covey cluster ca > covey-ca.pem",
		Args:    none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			ca, _, err := c.CA(cmd.Context())
			if err != nil {
				return fmt.Errorf("get the CA: %w", err)
			}
			if sess.json() {
				return sess.printJSON(map[string]string{"certificate": string(ca)})
			}
			_, err = sess.env.Stdout.Write(ca)
			return err
		}),
	}
	cmd.AddCommand(caRotateCommand(sess), caTrustCommand(sess))
	return cmd
}

func caRotateCommand(sess *session) *cobra.Command {
	var in wire.CARotationRequest
	cmd := &cobra.Command{
		Use: "rotate", Short: "Replace the cluster's CA in two steps",
		Long: `Create a new CA, from which all nodes get new certificates. Every voter must be reachable.
Both CAs work until you repeat the command with --finish, which needs every node. No call fails.

In between, update the clients. A token names the CA that its holder trusts, so the command
lists the tokens to replace. A stored context needs "covey cluster ca trust", and other programs
need the output of "covey cluster ca". You can repeat either step to list the tokens again.`,
		Example: "  covey cluster ca rotate\n  covey cluster ca rotate --finish",
		Args:    none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			r, err := c.RotateCA(cmd.Context(), in)
			if err != nil {
				return fmt.Errorf("rotate the CA: %w", err)
			}
			return sess.showRotation(r)
		}),
	}
	cmd.Flags().BoolVar(&in.Finish, "finish", false, "stop trusting the old CA; clients that were not updated can no longer connect")
	return cmd
}

func (s *session) showRotation(r *wire.CARotation) error {
	if len(r.Behind) > 0 {
		s.say("warning: these nodes have not taken this step yet: %s; see covey status", strings.Join(r.Behind, ", "))
	}
	if r.Finished {
		s.say("the rotation is finished, and the cluster rejects the old CA")
	} else {
		s.say("both CAs work since %s; update the clients, then run: covey cluster ca rotate --finish", cell(r.Changed))
	}
	s.say("to update a stored context, run: covey cluster ca trust %s", r.Hash)
	if s.json() {
		return s.printJSON(r)
	} else if len(r.Tokens) == 0 {
		s.say("no token names an old CA")
		return nil
	}
	s.say("these tokens name an old CA; replace each with covey token create, then run covey token delete:")
	t := newTable("ID", "KIND", "APP", "LAST USED", "DESCRIPTION")
	for _, k := range r.Tokens {
		t.row(k.ID, k.Kind, cmp.Or(k.App, "-"), k.LastUsed, k.Description)
	}
	return t.write(s.env.Stdout)
}

func caTrustCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "trust HASH", Short: "Trust the cluster's new CA in a stored context",
		Long: `Fetch the CA with the hash that "covey cluster ca rotate" printed, and store it in the current context
in place of the old one. The context keeps its token. This also works after the rotation is finished.`,
		Example: "  covey cluster ca trust 3f5c9a0e7b1d4c6a8e2f0b9d7c5a3e1f6b4d2c0a9e8f7d6c5b4a39281706f5e4",
		Args:    exactly(1, "the hash of the new CA"),
		RunE: func(cmd *cobra.Command, args []string) error {
			f, err := sess.readContexts()
			if err != nil {
				return err
			}
			name := cmp.Or(sess.context, f.Current)
			stored, err := f.find(name)
			if err != nil {
				return err
			}
			// A token without a secret pins the CA, and gives nothing away.
			c, err := clusterContext{Addresses: stored.Addresses, Fallbacks: stored.Fallbacks, Token: "covey_none_" + args[0]}.connect(client.DefaultConfig())
			if err != nil {
				return err
			}
			defer c.Close()
			ca, inUse, err := c.CA(cmd.Context())
			if err != nil {
				return fmt.Errorf("get the CA with that hash: %w", err)
			}
			block, _ := pem.Decode(ca) // the client has checked it
			if fmt.Sprintf("%x", sha256.Sum256(block.Bytes)) != args[0] {
				return usagef("the hash does not match the cluster's CA; copy the one that `covey cluster ca rotate` prints")
			} else if !inUse {
				sess.say("context %s does not depend on the cluster's CA", name)
				return nil
			}
			stored.CA = string(pem.EncodeToMemory(block))
			f.Contexts[name] = *stored
			if err := f.save(); err != nil {
				return err
			}
			sess.say("context %s now trusts only the new CA", name)
			return nil
		},
	}
}
