package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/connector"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/passon"
)

// connectionCommand manages the servers outside the cluster that triggers and sources use.
func connectionCommand(sess *session) *cobra.Command {
	g := resourceCommands[wire.Connection]{
		session: sess, kind: "connection", example: "chat", list: (*client.Client).Connections, name: func(c wire.Connection) string { return c.Name },
	}
	cmd := group("connection", "Manage connections to Kafka, NATS, PostgreSQL, HTTP, SMTP and AWS",
		createConnectionCommand(sess), testConnectionCommand(g), clearConnectionCommand(g),
		pauseConnectionCommand(g, true), pauseConnectionCommand(g, false),
		g.listCommand("List connections, with the lag and errors of their triggers and sources", []string{"CONNECTION", "URL", "USED BY", "LAG", "STATE"}, connectionRows),
		g.showCommand("Show a connection's settings, without its credentials", (*client.Client).Connection),
		g.deleteCommand("Delete a connection that nothing uses", "", (*client.Client).DeleteConnection))
	cmd.Long = `A connection says how to reach a server outside the cluster. Kafka, NATS and PostgreSQL hold
events for triggers and sources. An HTTP or SMTP server receives events: write connection/NAME in
place of a trigger's function, or as its onSuccess or onFailure. A connection to AWS forwards
the requests of functions to services that Covey lacks, such as SES.`
	return cmd
}

func createConnectionCommand(sess *session) *cobra.Command {
	var spec wire.ConnectionSpec
	cmd := &cobra.Command{
		Use: "create [APP/]NAME URL", Short: "Create a connection",
		Long: `Create a connection. Write @FILE to read the URL from a file. An admin must first
approve a private address, with covey app limits --private-network. The app's network ceiling applies too.

A kafka, nats or postgres URL may list several hosts, and must not hold a password. Kafka and NATS take
+tls for TLS. PostgreSQL uses TLS and verifies the server, unless the URL has ?sslmode=no-verify or disable.
The connection is stored only if a node can log in to its server.

An http, https, smtp, smtps or smtp+insecure URL may hold USER:PASSWORD@. It is stored encrypted with
the headers, and never shown again. Templates can contain {{data}}, {{data.FIELD}},
{{attributes.NAME}}, {{id}}, {{time}}, {{key}}, {{type}}, {{source}} and {{subject}}.

With aws://REGION, functions that list "service/NAME: call" reach the services that --service names, on
AWS or at --endpoint. Covey signs their requests with the access key, which is stored encrypted.`,
		Example: `  covey connection create events kafka://kafka-1.internal,kafka-2.internal
  covey connection create bus nats+tls://shop@nats.example.com --password-secret NATS_PASSWORD
  covey connection create db postgres+tls://covey@db.internal/shop --password-secret DB_PASSWORD --server-ca ca.pem
  covey connection create chat @slack.url --body '{"text": "Order {{data.id}} is paid"}'
  covey connection create erp https://erp.example.com/orders --header 'Authorization=Bearer TOKEN'
  covey connection create receipt @smtp.url --mail-from shop@example.com --mail-to '{{data.email}}' --body @receipt.txt
  covey connection create aws aws://eu-west-1 --service ses,kms --access-key-id AKIAEXAMPLE --secret-access-key @aws.key`,
		Args: exactly(2, "NAME and URL"),
	}
	cmd.Flags().StringVar(&spec.PasswordSecret, "password-secret", "", "secret that holds the password, or a NATS token or credentials file")
	cmd.Flags().StringVar(&spec.CA, "server-ca", "", "PEM file with the server's CA, in place of the nodes' own")
	cmd.Flags().StringVar(&spec.Certificate, "client-cert", "", "PEM file with a client certificate")
	cmd.Flags().StringVar(&spec.KeySecret, "key-secret", "", "secret that holds the client certificate's key")
	var replace bool
	replaceFlag(cmd, &replace)
	settings := passon.Settings(new(clusterpb.Connection))
	flags := addSettings(cmd, settings)
	cmd.RunE = sess.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
		for _, path := range []*string{&spec.CA, &spec.Certificate} {
			if *path != "" {
				text, err := textfile.ReadFile(*path)
				*path = string(text)
				if err != nil {
					return err
				}
			}
		}
		flags["url"] = &settingFlag{texts: args[1:]}
		if err := settings.Read(flags); err != nil {
			return &usageError{err}
		}
		settings.CopyTo(&spec)
		parsed := new(clusterpb.Connection)
		if _, err := passon.Parse(parsed, flagSpelling{setting.StructOf(&spec), flags}); err != nil {
			return &usageError{err}
		}
		var err error
		if replace {
			err = c.PutConnection(cmd.Context(), app, name, spec)
		} else {
			err = c.CreateConnection(cmd.Context(), app, name, spec)
			err = suggestReplace(err, func() (*wire.Connection, error) { return c.Connection(cmd.Context(), app, name) })
		}
		if err != nil {
			return fmt.Errorf("create connection %s: %w", args[0], err)
		}
		if state.IsReceiver(parsed) {
			sess.say("connection %s/%s sends to %s; try it with `covey connection test %[1]s/%[2]s -d '{}'`", app, name, parsed.GetUrl())
		} else if state.PassesOn(parsed) {
			sess.say("connection %s/%s passes on %s; a function needs a permission such as `service/%s: call`", app, name, strings.Join(parsed.GetServices(), ", "), parsed.GetServices()[0])
		} else {
			sess.say("connection %s/%s works", app, name)
		}
		return nil
	})
	return cmd
}

// flagSpelling supplies values that were read from flags before. Reading the flags again
// would fail for @FILE if that is a pipe.
type flagSpelling struct {
	setting.Struct
	flags settingFlags
}

func (in flagSpelling) Spell(s setting.Setting) string { return in.flags.Spell(s) }

func connectionRows(t *table, c wire.Connection) {
	if len(c.UsedBy) == 0 {
		var services []string
		for _, name := range c.Service {
			services = append(services, "service/"+name)
		}
		t.row(c.App+"/"+c.Name, c.URL, strings.Join(services, ", "), "", cmp.Or(c.Error, c.State))
	}
	for _, user := range c.UsedBy {
		lag := ""
		if user.RetainedBytes > 0 {
			lag = size(user.RetainedBytes)
		} else if user.Group != "" {
			lag = fmt.Sprint(user.Lag)
		}
		for i, text := range userStates(c, user) {
			if i == 0 {
				t.row(c.App+"/"+c.Name, c.URL, user.Name, lag, text)
			} else {
				t.row(c.App+"/"+c.Name, "", user.Name, "", text)
			}
		}
	}
}

// userStates returns a line for each problem or else the state, and one for each incident.
func userStates(c wire.Connection, user wire.ConnectionUser) (lines []string) {
	switch {
	case c.State == "degraded" && user.Error != "":
	case c.State != "ok" && c.State != "degraded":
		lines = append(lines, cmp.Or(c.Error, c.State))
	case user.Paused:
		lines = append(lines, "paused")
	default:
		lines = append(lines, "ok")
	}
	for _, p := range user.Problems {
		lines = append(lines, connector.Problem(p).String())
	}
	for _, p := range user.Incidents {
		lines = append(lines, "incident "+connector.Problem(p).String())
	}
	return lines
}

// pauseConnectionCommand is `covey connection pause`, or else `resume`.
func pauseConnectionCommand(g resourceCommands[wire.Connection], pause bool) *cobra.Command {
	verb := "resume"
	change := (*client.Client).ResumeConnection
	short := "Let events flow through a paused connection again"
	if pause {
		verb = "pause"
		change = (*client.Client).PauseConnection
		short = "Leave a connection's server alone until you resume it"
	}
	var all bool
	cmd := &cobra.Command{
		Use: verb + " [APP/]NAME | --all [APP]", Short: short, Args: between(0, 1, "NAME, or --all and at most one APP"), ValidArgsFunction: g.names(),
		Long: `While a connection is paused, its events wait, publishing to it fails, and deleting a trigger or a source
leaves its position on the server. A PostgreSQL server keeps its log meanwhile, so watch its disk.

A restored cluster starts with all connections paused. Resume them only once the original cluster has
stopped permanently: otherwise the two take events from each other.`,
		Example: "  covey connection " + verb + " shop/db\n  covey connection " + verb + " --all",
	}
	cmd.Flags().BoolVar(&all, "all", false, "include all apps")
	cmd.RunE = g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
		oneApp := cmd.Flags().Changed("app") || g.appName != "default" && !g.appInFile
		if all && len(args) == 0 && oneApp {
			args = []string{g.appName}
		}
		chosen, err := chooseConnections(cmd.Context(), g.session, c, args, all)
		if err != nil {
			return err
		}
		t := newTable("CONNECTION", "PAUSED")
		done := []map[string]any{}
		for _, one := range chosen {
			if err := change(c, cmd.Context(), one.App, one.Name); err != nil {
				return fmt.Errorf("%s connection %s/%s: %w", verb, one.App, one.Name, err)
			}
			t.row(one.App+"/"+one.Name, pause)
			done = append(done, map[string]any{"app": one.App, "name": one.Name, "paused": pause})
		}
		return g.printTable(t, done)
	})
	return cmd
}

// chooseConnections returns the connection that args names. With all, it returns those of the apps in args, or of all apps.
func chooseConnections(ctx context.Context, sess *session, c *client.Client, args []string, all bool) (chosen []wire.Connection, _ error) {
	switch {
	case !all && len(args) == 0:
		return nil, usagef("name a connection, or pass --all")
	case !all:
		app, name, err := sess.parseName(args[0])
		return []wire.Connection{{App: app, Name: name}}, err
	case len(args) == 0:
		apps, err := c.Apps(ctx)
		if err != nil {
			return nil, fmt.Errorf("list apps: %w", err)
		}
		for _, app := range apps {
			args = append(args, app.Name)
		}
	}
	for _, app := range args {
		some, err := c.Connections(ctx, app)
		if err != nil {
			return nil, fmt.Errorf("list connections: %w", err)
		}
		chosen = append(chosen, some...)
	}
	return chosen, nil
}

func clearConnectionCommand(g resourceCommands[wire.Connection]) *cobra.Command {
	cmd := g.namedCommand("clear", "Forget a connection's incidents, once you have dealt with them", func(ctx context.Context, c *client.Client, app, name string) error {
		if err := c.ClearIncidents(ctx, app, name); err != nil {
			return err
		}
		g.say("cleared the incidents of connection %s/%s", app, name)
		return nil
	})
	cmd.Long = `Clear incidents. An incident is a past fault of a trigger or a source, such as records that the server
deleted before Covey had read them. "covey status" and "covey connection list" show it until you clear
it, even if events are flowing again. An ongoing problem needs no clearing: it disappears once its cause is fixed.`
	return cmd
}

func testConnectionCommand(g resourceCommands[wire.Connection]) (cmd *cobra.Command) {
	var in payloadFlags
	cmd = g.namedCommand("test", "Send one event to an HTTP or SMTP server now, without retries", func(ctx context.Context, c *client.Client, app, name string) (err error) {
		var event wire.ConnectionTest
		if event.Data, event.ContentType, err = in.read(cmd, c, app); err != nil {
			return err
		}
		if event.Attributes, err = pairs("--attribute", in.attributes); err != nil {
			return err
		}
		result, err := c.TestConnection(ctx, app, name, event)
		if err != nil {
			return err
		} else if result.Error != "" {
			return errors.New(result.Error)
		}
		g.say("connection %s/%s accepted the event", app, name)
		return nil
	})
	cmd.Example += ` -d '{"id": 17}'`
	in.register(cmd)
	return cmd
}
