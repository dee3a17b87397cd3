package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/notify"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// endpointCommands manage the HTTP and SMTP servers that receive events.
type endpointCommands struct{ *session }

func (g endpointCommands) command() *cobra.Command {
	cmd := group("endpoint", "Manage endpoints: send events to HTTP or SMTP servers",
		g.createCommand(), g.listCommand(), g.showCommand(), g.testCommand(), g.deleteCommand())
	cmd.Long = `An endpoint is an HTTP or SMTP server that receives events. Write endpoint/NAME in place of
a trigger's function, or as its --on-success or --on-failure.`
	return cmd
}

func (g endpointCommands) createCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "create [APP/]NAME", Short: "Create or replace an endpoint",
		Long: `Create or replace an endpoint. Its URL and headers are stored sealed and never shown again.
Templates can contain {{data}}, {{data.FIELD}}, {{attributes.NAME}}, {{id}}, {{time}}, {{key}},
{{type}}, {{source}} and {{subject}}.`,
		Example: `  covey endpoint create chat --url @slack.url --body '{"text": "Order {{data.id}} is paid"}'
  covey endpoint create erp --url https://erp.example.com/orders --header 'Authorization=Bearer TOKEN'
  covey endpoint create receipt --url @smtp.url --mail-from shop@example.com --mail-to '{{data.email}}' --body @receipt.txt`,
		Args: exactly(1, "NAME"),
	}
	settings := notify.Settings(new(clusterpb.Endpoint))
	flags := addSettings(cmd, settings)
	cmd.RunE = g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
		if err := settings.Read(flags); err != nil {
			return &usageError{err}
		}
		var spec wire.EndpointSpec
		settings.CopyTo(&spec)
		if _, _, err := notify.Parse(app, name, flagSpelling{setting.StructOf(&spec)}); err != nil {
			return &usageError{err}
		}
		e, err := c.PutEndpoint(cmd.Context(), app, name, spec)
		if err != nil {
			return fmt.Errorf("create endpoint %s: %w", args[0], err)
		}
		if g.json() {
			return g.printJSON(e)
		}
		_, err = fmt.Fprintf(g.env.Stdout, "endpoint %s/%s: %s\n", e.App, e.Name, e.Server)
		return err
	})
	return cmd
}

// flagSpelling supplies values that were read from flags before. Reading the flags again
// would fail for @FILE if that is a pipe.
type flagSpelling struct{ setting.Struct }

func (flagSpelling) Spell(s setting.Setting) string { return "--" + s.Flag() }

func (g endpointCommands) listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List endpoints",
		Example: "  covey endpoint list",
		Args:    none,
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			endpoints, err := c.Endpoints(cmd.Context(), g.appName)
			if err != nil {
				return fmt.Errorf("list endpoints: %w", err)
			}
			t := newTable("ENDPOINT", "SERVER", "UPDATED")
			for _, e := range endpoints {
				t.row(e.App+"/"+e.Name, e.Server, e.Updated)
			}
			return g.printTable(t, endpoints)
		}),
	}
}

func (g endpointCommands) showCommand() *cobra.Command {
	return &cobra.Command{
		Use: "show [APP/]NAME", Short: "Show an endpoint's settings, without its credentials",
		Example: "  covey endpoint show chat",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.names(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			e, err := c.Endpoint(cmd.Context(), app, name)
			if err != nil {
				return fmt.Errorf("show endpoint %s: %w", args[0], err)
			}
			return g.printJSON(e)
		}),
	}
}

func (g endpointCommands) testCommand() *cobra.Command {
	var in payloadFlags
	cmd := &cobra.Command{
		Use: "test [APP/]NAME", Short: "Send one event to an endpoint now, without retries",
		Example: `  covey endpoint test chat -d '{"id": 17}'`,
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.names(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) (err error) {
			var event wire.EndpointTest
			if event.Data, event.ContentType, err = in.read(cmd); err != nil {
				return err
			}
			if event.Attributes, err = pairs("--attribute", in.attributes); err != nil {
				return err
			}
			result, err := c.TestEndpoint(cmd.Context(), app, name, event)
			switch {
			case err != nil:
				return fmt.Errorf("test endpoint %s: %w", args[0], err)
			case result.Error != "":
				return errors.New(result.Error)
			}
			g.say("endpoint %s accepted the event", args[0])
			return nil
		}),
	}
	in.register(cmd)
	return cmd
}

func (g endpointCommands) deleteCommand() *cobra.Command {
	return g.destructive(&cobra.Command{
		Use: "delete [APP/]NAME", Short: "Delete an endpoint",
		Example: "  covey endpoint delete chat",
		Args:    exactly(1, "NAME"), ValidArgsFunction: g.names(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			if err := c.DeleteEndpoint(cmd.Context(), app, name); err != nil {
				return fmt.Errorf("delete endpoint %s: %w", args[0], err)
			}
			g.say("deleted endpoint %s", args[0])
			return nil
		}),
	}, "delete endpoint %s and its credentials")
}

func (g endpointCommands) names() cobra.CompletionFunc {
	return g.completer(func(ctx context.Context, c *client.Client) (names []string, err error) {
		endpoints, err := c.Endpoints(ctx, g.appName)
		for _, e := range endpoints {
			names = append(names, e.Name)
		}
		return names, err
	})
}
