package cli

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// connectionCommands manage the servers that triggers and sources use.
type connectionCommands struct{ *session }

func (g connectionCommands) command() *cobra.Command {
	return group("connection", "Manage connections to Kafka, NATS and PostgreSQL", g.createCommand(), g.listCommand(), g.deleteCommand())
}

func (g connectionCommands) createCommand() *cobra.Command {
	var spec wire.ConnectionSpec
	cmd := &cobra.Command{
		Use: "create [APP/]NAME URL", Short: "Test a server, and create or replace the connection to it",
		Long: `Create or replace a connection, if a node can log in to its server. The URL starts with kafka,
nats or postgres, followed by +tls for TLS. It may list several hosts, and must not hold a password.
Only an admin may name a private address, and the app's network ceiling always applies.`,
		Example: `  covey connection create events kafka://kafka-1.internal,kafka-2.internal
  covey connection create bus nats+tls://shop@nats.example.com --password-secret NATS_PASSWORD
  covey connection create db postgres+tls://covey@db.internal/shop --password-secret DB_PASSWORD --server-ca ca.pem`,
		Args: exactly(2, "NAME and URL"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			for _, path := range []*string{&spec.CA, &spec.Certificate} {
				if *path != "" {
					text, err := os.ReadFile(*path)
					if *path = string(text); err != nil {
						return err
					}
				}
			}
			spec.URL = args[1]
			if err := c.PutConnection(cmd.Context(), app, name, spec); err != nil {
				return fmt.Errorf("create connection %s: %w", args[0], err)
			}
			g.say("connection %s/%s works", app, name)
			return nil
		}),
	}
	cmd.Flags().StringVar(&spec.PasswordSecret, "password-secret", "", "secret that holds the password, or a NATS token or credentials file")
	cmd.Flags().StringVar(&spec.CA, "server-ca", "", "PEM file with the server's CA, in place of the nodes' own")
	cmd.Flags().StringVar(&spec.Certificate, "client-cert", "", "PEM file with a client certificate")
	cmd.Flags().StringVar(&spec.KeySecret, "key-secret", "", "secret that holds the client certificate's key")
	return cmd
}

func (g connectionCommands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List connections, with the lag and errors of what uses them",
		Example: "  covey connection list",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			connections, err := c.Connections(cmd.Context(), g.appName)
			if err != nil {
				return fmt.Errorf("list connections: %w", err)
			}
			t := newTable("CONNECTION", "URL", "USED BY", "LAG", "STATE")
			for _, c := range connections {
				if !c.Checked {
					c.Error = "waiting for the server"
				}
				if len(c.Feeds) == 0 {
					t.row(c.App+"/"+c.Name, c.URL, "", "", cmp.Or(c.Error, "ok"))
				}
				for _, f := range c.Feeds {
					lag := fmt.Sprint(f.Lag)
					if f.RetainedBytes > 0 {
						lag = size(f.RetainedBytes)
					}
					t.row(c.App+"/"+c.Name, c.URL, f.Name, lag, cmp.Or(f.Error, "ok"))
				}
			}
			return g.printTable(t, connections)
		}),
	}
}

func (g connectionCommands) deleteCommand() *cobra.Command {
	return g.destructive(&cobra.Command{
		Use: "delete [APP/]NAME", Short: "Delete a connection that nothing uses",
		Example: "  covey connection delete events",
		Args:    exactly(1, "NAME"),
		ValidArgsFunction: g.completer(func(ctx context.Context, c *client.Client) (names []string, err error) {
			connections, err := c.Connections(ctx, g.appName)
			for _, c := range connections {
				names = append(names, c.Name)
			}
			return names, err
		}),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteConnection(cmd.Context(), app, name); err != nil {
				return fmt.Errorf("delete connection %s: %w", args[0], err)
			}
			g.say("deleted connection %s", args[0])
			return nil
		}),
	}, "delete connection %s")
}
