package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// networkSettings declares the rules of the cluster or of an app. A flag replaces its list.
func networkSettings(r *wire.NetworkRules) setting.List {
	list := func(l *[]string) setting.Text {
		var given []string
		return setting.Text{
			Get: func() string { return strings.Join(*l, ",") },
			Set: func(text string) error {
				given = append(given, strings.Fields(strings.ReplaceAll(text, ",", " "))...)
				*l = given
				return netpolicy.List(given).Validate()
			},
		}
	}
	const long = 32 << 10
	return setting.List{
		{Name: "defaultNetwork", Value: list(&r.Default), Max: long, Help: `destinations that a function may connect to if it has no network setting; "" removes it`},
		{Name: "maxNetwork", Value: list(&r.Max), Max: long, Help: `the only destinations that a function may connect to, whatever its own network setting allows; "" removes it`},
		{Name: "privateNetwork", Value: list(&r.Private), Max: long, Help: `private destinations that are approved for functions and connections; "" removes them`},
	}
}

// networkCommand is `covey cluster network`.
func networkCommand(sess *session) *cobra.Command {
	cmd := &cobra.Command{
		Use: "network", Short: "Show or change what functions may connect to",
		Long: `Change the network rules for all apps and print them. Rules that you leave out stay
unchanged. They apply at once, also to deployed functions and their open connections.
"covey app limits" takes the same flags for one app.`,
		Example: "  covey cluster network --default-network none\n  covey cluster network --max-network internet,10.0.8.0/24 --private-network 10.0.8.5:5432",
		Args:    none,
	}
	flags := addSettings(cmd, networkSettings(new(wire.NetworkRules)))
	cmd.RunE = sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		rules, err := c.NetworkRules(cmd.Context())
		if err != nil {
			return fmt.Errorf("read the network rules: %w", err)
		}
		settings := networkSettings(rules)
		if err := settings.Read(flags); err != nil {
			return &usageError{err}
		}
		if slices.ContainsFunc(settings, flags.Has) {
			if err := c.PutNetworkRules(cmd.Context(), *rules); err != nil {
				return fmt.Errorf("set the network rules: %w", err)
			}
		}
		t := newTable("RULE", "DESTINATIONS")
		limitRows(t, settings)
		return sess.printTable(t, rules)
	})
	return cmd
}

// proxyFlag registers --egress-proxy.
func proxyFlag(f *pflag.FlagSet, url *string) {
	f.StringVar(url, "egress-proxy", "", "HTTP proxy for connections to public addresses (http://[USER:PASSWORD@]HOST:PORT)")
	configurable(f, "egress-proxy")
}
