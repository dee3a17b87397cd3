package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// tokenCommands manage API tokens, join tokens and access keys.
type tokenCommands struct{ *session }

func (g tokenCommands) command() *cobra.Command {
	cmd := &cobra.Command{Use: "token", Short: "Manage tokens and access keys"}
	cmd.AddCommand(g.createCommand(), g.printCommand(), &cobra.Command{
		Use: "list", Short: "List tokens, without their secrets",
		Example: "  covey token list",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			tokens, err := c.Tokens(cmd.Context())
			if err != nil {
				return fmt.Errorf("list tokens: %w", err)
			}
			t := newTable("ID", "KIND", "SCOPES", "APP", "EXPIRES", "LAST USED", "DESCRIPTION")
			for _, k := range tokens {
				t.row(k.ID, k.Kind, strings.Join(k.Scopes, ","), k.App, toMinute(k.Expires), toMinute(k.LastUsed), k.Description)
			}
			return g.printTable(t, tokens)
		}),
	}, g.destructive(&cobra.Command{
		Use: "delete ID", Short: "Delete a token, revoking its access immediately",
		Example: "  covey token delete 01JD3Y3K9V6T5R0ZC8M2B1X4QF",
		Args:    exactly(1, "the ID of a token"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := c.RevokeToken(cmd.Context(), args[0]); err != nil {
				return fmt.Errorf("delete token %s: %w", args[0], err)
			}
			g.say("deleted token %s", args[0])
			return nil
		}),
	}, "revoke token %s"))
	return cmd
}

// tokenRequest holds the flags of `covey token create`.
type tokenRequest struct {
	kind        string
	scopes      []string
	app         string
	ttl         time.Duration
	forever     bool
	uses        int
	ephemeral   bool
	description string
}

// createCommand is `covey token create`. It uses --only-app instead of --app, so that
// an app in the config file cannot accidentally scope a cluster-wide token.
func (g tokenCommands) createCommand() *cobra.Command {
	in := &tokenRequest{}
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a token or an access key",
		Long: `Create a token and print it to standard output. Covey cannot show it again.

An API token (--kind api) grants access to the HTTP API within its scopes:

    read    view functions, logs and usage
    invoke  call functions
    deploy  view, call and change functions
    admin   do anything

It includes the hash of the cluster's CA, so covey login needs only the token and an address.
With --only-app 'PREFIX*', a deploy token can create and delete the apps whose names start with PREFIX.

A join token (--kind join) lets machines join the cluster. With --ephemeral, it is for rented or
borrowed machines: they run functions, hold no data, and can be switched off at any time. They
need the token at each start.

An access key (--kind aws-key) signs requests from AWS clients. It is printed as shell exports,
and its default scope is invoke.`,
		Example: `  covey token create --kind join
  covey token create --kind join --ephemeral --ttl 12h
  covey token create --scope invoke --only-app shop --ttl 720h
  covey token create --scope deploy --only-app 'shop-pr-*'
  eval "$(covey token create --kind aws-key)"`,
		Args: none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error { return g.createToken(cmd, c, in) }),
	}
	f := cmd.Flags()
	f.StringVar(&in.kind, "kind", wire.KindAPI, "kind of token: api, join or aws-key")
	f.StringSliceVar(&in.scopes, "scope", nil, "scopes of an API token or access key: read, invoke, deploy, admin")
	f.StringVar(&in.app, "only-app", "", "restrict the API token or access key to this app, or an API token to the apps PREFIX*")
	f.Var((*durationValue)(&in.ttl), "ttl", "time until it expires (default 90 days; 1 hour for a join token, or 1 day if it is ephemeral)")
	f.BoolVar(&in.forever, "forever", false, "create an API token or access key that never expires")
	f.IntVar(&in.uses, "uses", 0, "number of nodes that may join with the token (default 1); with --ephemeral, the number at a time (default unlimited)")
	f.BoolVar(&in.ephemeral, "ephemeral", false, "the join token admits nodes that only compute, and leave when they stop")
	f.StringVar(&in.description, "description", "", "free-form description")
	completeFlag(cmd, "kind", wire.KindAPI, wire.KindJoin, wire.KindAWSKey)
	completeFlag(cmd, "scope", "read", "invoke", "deploy", "admin")
	return cmd
}

// createToken creates a token of any kind and prints only its secret.
func (g tokenCommands) createToken(cmd *cobra.Command, c *client.Client, in *tokenRequest) error {
	if in.ttl < 0 || in.uses < 0 {
		return usagef("--ttl and --uses must not be negative")
	}
	if cmd.Flags().Changed("app") && in.app == "" {
		return usagef("--app does not limit a token; use --only-app")
	}
	ttl := in.ttl.Milliseconds()
	var secret string
	var response any
	switch in.kind {
	case wire.KindJoin:
		if len(in.scopes) > 0 || in.app != "" || in.forever {
			return usagef("--scope, --only-app and --forever apply only to API tokens and access keys")
		}
		token, err := c.CreateJoinToken(cmd.Context(), wire.JoinTokenRequest{TTLMS: ttl, Uses: in.uses, Ephemeral: in.ephemeral})
		if err != nil {
			return fmt.Errorf("create join token: %w", err)
		}
		secret = token.Token
		response = token
	case wire.KindAPI, wire.KindAWSKey:
		if len(in.scopes) == 0 && in.kind == wire.KindAPI {
			return usagef("--scope is required: read, invoke, deploy or admin")
		}
		if in.uses != 0 {
			return usagef("--uses applies only to join tokens")
		} else if in.ephemeral {
			return usagef("--ephemeral applies only to join tokens; add --kind join")
		}
		if in.forever {
			ttl = -1
		}
		token, err := c.CreateToken(cmd.Context(), wire.TokenRequest{
			Kind: in.kind, Description: in.description, Scopes: in.scopes, App: in.app, TTLMS: ttl,
		})
		if err != nil {
			return fmt.Errorf("create token: %w", err)
		}
		secret = token.Secret
		response = token
		if in.kind == wire.KindAWSKey {
			secret = "export AWS_ACCESS_KEY_ID=" + token.ID + "\nexport AWS_SECRET_ACCESS_KEY=" + token.Secret
		}
	default:
		return usagef("--kind %q must be one of api, join, aws-key", in.kind)
	}
	return g.printLine(response, "%s", secret)
}

func (g tokenCommands) printCommand() *cobra.Command {
	return &cobra.Command{
		Use: "print", Short: "Print the token that commands use, for curl and other programs",
		Example: `  curl -H "Authorization: Bearer $(covey token print)" https://node-1:7070/v1/status`,
		Args:    none,
		RunE: func(cmd *cobra.Command, _ []string) error {
			to, _, err := g.selectCluster(cmd)
			if err != nil {
				return err
			}
			if to.Token == "" {
				return usagef("there is no token; run `covey login`, or set COVEY_TOKEN")
			}
			return g.printLine(map[string]string{"token": to.Token}, "%s", to.Token)
		},
	}
}
