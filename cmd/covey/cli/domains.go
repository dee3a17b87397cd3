package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// domainCommands manage domains and their certificates.
type domainCommands struct{ *session }

func (g domainCommands) command() *cobra.Command {
	return group("domain", "Manage domains: host names of apps, and their certificates", &cobra.Command{
		Use: "create DOMAIN", Short: "Assign a domain to an app",
		Long: `Assign a domain to an app, so that the app's routes may list it. This needs an admin
token. When an admin deploys a route with a new domain, Covey assigns it automatically.

From then on, nodes serve none of their API under that name.`,
		Example: "  covey domain create shop.example.com --app shop",
		Args:    exactly(1, "DOMAIN"), RunE: g.with(g.create),
	}, &cobra.Command{
		Use: "list", Short: "List the domains of all apps, with their certificates",
		Example: "  covey domain list\n  covey domain list -o json",
		Args:    none, RunE: g.with(g.list),
	}, &cobra.Command{
		Use: "import DOMAIN CHAIN KEY", Short: "Import a certificate from PEM files",
		Long: `Store a certificate chain and its private key in the cluster, for every node to serve.
Covey does not renew an imported certificate: run this command again before it expires.`,
		Example: "  covey domain import shop.example.com fullchain.pem privkey.pem",
		Args:    exactly(3, "DOMAIN, CHAIN and KEY"), RunE: g.with(g.importFiles),
	}, &cobra.Command{
		Use: "renew DOMAIN", Short: "Order a certificate with ACME now",
		Long: `Order a certificate without waiting for the next renewal or retry. The order runs in the
background, and the current certificate stays in use until it succeeds. This also
switches a domain from an imported certificate to ACME.`,
		Example: "  covey domain renew shop.example.com",
		Args:    exactly(1, "DOMAIN"), RunE: g.with(g.renew),
	}, g.destructive(&cobra.Command{
		Use: "delete DOMAIN", Short: "Delete a domain that no route uses",
		Example: "  covey domain delete shop.example.com",
		Args:    exactly(1, "DOMAIN"), RunE: g.with(g.remove),
	}, "delete domain %s and its certificate"))
}

func (g domainCommands) create(cmd *cobra.Command, c *client.Client, args []string) error {
	d, err := c.CreateDomain(cmd.Context(), args[0], g.appName)
	if err != nil {
		return fmt.Errorf("create domain %s: %w", args[0], err)
	}
	return g.show(d, *d)
}

func (g domainCommands) list(cmd *cobra.Command, c *client.Client, _ []string) error {
	domains, err := c.Domains(cmd.Context())
	if err != nil {
		return fmt.Errorf("list domains: %w", err)
	}
	return g.show(domains, domains...)
}

func (g domainCommands) importFiles(cmd *cobra.Command, c *client.Client, args []string) error {
	chain, chainErr := textfile.ReadFile(args[1])
	key, keyErr := textfile.ReadFile(args[2])
	if err := errors.Join(chainErr, keyErr); err != nil {
		return &usageError{err}
	}
	d, err := c.ImportCertificate(cmd.Context(), args[0], wire.CertificateRequest{Chain: string(chain), Key: string(key)})
	if err != nil {
		return fmt.Errorf("import %s: %w", args[1], err)
	}
	return g.show(d, *d)
}

func (g domainCommands) renew(cmd *cobra.Command, c *client.Client, args []string) error {
	d, err := c.RenewCertificate(cmd.Context(), args[0])
	if err != nil {
		return fmt.Errorf("renew the certificate of %s: %w", args[0], err)
	}
	g.say("ordering a certificate; `covey domain list` shows the result")
	return g.show(d, *d)
}

func (g domainCommands) remove(cmd *cobra.Command, c *client.Client, args []string) error {
	if err := c.DeleteDomain(cmd.Context(), args[0]); err != nil {
		return fmt.Errorf("delete domain %s: %w", args[0], err)
	}
	g.say("deleted domain %s", args[0])
	return nil
}

// show prints domains as a table, or document as JSON.
func (g domainCommands) show(document any, domains ...wire.Domain) error {
	t := newTable("DOMAIN", "APP", "ROUTES", "CERTIFICATE", "EXPIRES", "NEXT ORDER")
	for _, d := range domains {
		t.row(d.Name, d.App, strings.Join(d.Routes, ","), d.Certificate, timeOrBlank(d.Expires), timeOrBlank(d.NextOrder))
		if d.Problem != "" {
			g.say("warning: %s: %s", d.Name, d.Problem)
		}
	}
	return g.printTable(t, document)
}
