package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/language"
	"github.com/covey-dev/covey/node/build"
	"github.com/covey-dev/covey/node/build/pull"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// runtimeCommand is `covey runtime`.
func runtimeCommand(sess *session) *cobra.Command {
	installed := sess.completer(func(ctx context.Context, c *client.Client) (names []string, _ error) {
		all, err := c.Runtimes(ctx)
		for _, r := range all {
			names = append(names, r.Name)
		}
		return names, err
	})
	list := &cobra.Command{
		Use: "list", Short: "List the installed runtimes, with their age and their functions", Example: "  covey runtime list", Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			all, err := c.Runtimes(cmd.Context())
			if err != nil {
				return fmt.Errorf("list runtimes: %w", err)
			}
			return sess.printTable(runtimeTable(all...), all)
		}),
	}
	rollback := &cobra.Command{
		Use: "rollback NAME", Short: "Undo the last patch of a runtime", Example: "  covey runtime rollback python3.13",
		Args: between(1, 1, "a runtime's name"), ValidArgsFunction: installed,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			done := sess.sayIfSlow("trying the previous image")
			r, err := c.RollbackRuntime(cmd.Context(), args[0])
			done()
			if err != nil {
				return fmt.Errorf("roll back %s: %w", args[0], err)
			}
			reportRuntime(sess, r)
			return sess.printTable(runtimeTable(*r), r)
		}),
	}
	remove := &cobra.Command{
		Use: "delete NAME", Short: "Delete a runtime that no version uses", Example: "  covey runtime delete python3.11",
		Args: between(1, 1, "a runtime's name"), ValidArgsFunction: installed,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return c.DeleteRuntime(cmd.Context(), args[0])
		}),
	}
	return group("runtime", "Install and patch the interpreters that functions name",
		installRuntimeCommand(sess), list, rollback, awsSDKCommand(sess), sess.destructive(remove, "delete runtime %s"))
}

// runtimeInstall holds the flags of `covey runtime install`. Its zero value installs the official image.
type runtimeInstall struct {
	from     string
	registry pull.Options
	noCheck  bool
}

func installRuntimeCommand(sess *session) *cobra.Command {
	var in runtimeInstall
	var names []string
	var official strings.Builder
	for _, l := range language.All() {
		for _, version := range l.Current {
			r := language.Runtime{Language: l, Version: version}
			names = append(names, r.String())
			fmt.Fprintf(&official, "\n  %-12s%s", r, r.Image())
		}
	}
	cmd := &cobra.Command{
		Use: "install NAME", Short: "Install or patch a runtime",
		Long: `Copy the image of an interpreter to the cluster. Functions that name it use its programs and
libraries, so the nodes need none. Only this machine contacts the registry. The token needs the admin scope.

Install a name again to patch it. Covey first starts each of its functions on the new image, and
changes nothing if one fails. It then replaces their instances without failing a call.

These are the current versions and their official images:
` + official.String(),
		Example: `  covey runtime install python3.13
  covey runtime install nodejs22 --from node22.tar
  covey runtime install python3.13-ffmpeg --from registry.example.com/python-ffmpeg:3.13`,
		Args: between(1, 1, "a runtime's name, such as python3.13"), ValidArgsFunction: cobra.FixedCompletions(names, cobra.ShellCompDirectiveNoFileComp),
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			r, err := in.run(cmd.Context(), sess, c, args[0])
			if err != nil {
				return fmt.Errorf("install %s: %w", args[0], err)
			}
			return sess.printTable(runtimeTable(*r), r)
		}),
	}
	cmd.Flags().StringVar(&in.from, "from", "", "image to use instead of the official one: a reference in a registry, a docker save archive or an OCI layout")
	cmd.Flags().BoolVar(&in.noCheck, "no-check", false, "do not start the versions before they go live")
	registryFlags(cmd, &in.registry)
	return cmd
}

// run copies the image to the cluster and installs it. It reports its progress on stderr.
func (in runtimeInstall) run(ctx context.Context, sess *session, c *client.Client, name string) (*wire.Runtime, error) {
	parsed, err := language.Parse(name)
	if err != nil {
		return nil, usagef("%v", err)
	}
	ref := cmp.Or(in.from, parsed.Image())
	if ref == "" {
		return nil, usagef("a variant has no official image; name one with --from")
	}
	if err := checkAdmin(ctx, c); err != nil { // before the long upload
		return nil, err
	}
	platforms, err := c.Platforms(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, p := range platforms {
		if platform := p.OS + "/" + p.Arch; !slices.Contains(in.registry.Platforms, platform) {
			in.registry.Platforms = append(in.registry.Platforms, platform)
		}
	}
	if in.registry.Scratch, err = os.MkdirTemp("", "covey-runtime-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(in.registry.Scratch)
	sess.say("reading %s", ref)
	image, err := pull.Open(ctx, ref, in.registry)
	if err != nil && in.from == "" {
		return nil, fmt.Errorf("%w; without access to the registry, save the image on another machine and run `covey runtime install %s --from FILE`", err, name)
	} else if err != nil {
		return nil, err
	}
	defer image.Close()
	if err := uploadImage(ctx, sess, c, wire.RuntimeUploads, image); err != nil {
		return nil, err
	}
	sess.say("unpacking and trying it on the nodes")
	r, err := c.InstallRuntime(ctx, name, wire.InstallRequest{Artifacts: image.Artifacts, NoCheck: in.noCheck})
	if err != nil {
		return nil, err
	}
	reportRuntime(sess, r)
	return r, nil
}

// buildWithRuntimes is build, and offers an admin to install each runtime that the cluster lacks.
func (r *release) buildWithRuntimes(ctx context.Context) error {
	for offered := map[string]bool{}; ; {
		err := r.build(ctx)
		missing, ok := errors.AsType[*build.MissingRuntimeError](err)
		if !ok || r.dryRun || offered[missing.Name] {
			return err
		}
		offered[missing.Name] = true
		name, _ := language.Parse(missing.Name) // package build has parsed it
		if name.Image() == "" || checkAdmin(ctx, r.c) != nil {
			return err
		}
		if r.confirm("install %s from the image %s, because %s", name, name.Image(), missing.Reason) != nil {
			return err
		}
		if _, err := (runtimeInstall{registry: r.registry}).run(ctx, r.session, r.c, missing.Name); err != nil {
			return fmt.Errorf("%s; install %s: %w", missing.Reason, name, err)
		}
		r.close()
	}
}

// checkAdmin returns an error unless the client's token has the admin scope, which listing tokens needs too.
func checkAdmin(ctx context.Context, c *client.Client) error {
	_, err := c.Tokens(ctx)
	return err
}

func reportRuntime(sess *session, r *wire.Runtime) {
	for _, warning := range r.Warnings {
		sess.say("warning: %s", warning)
	}
	if len(r.Users) > 0 {
		sess.say("new instances use this image, and replace the running ones as those finish their calls")
	}
	if r.Previous != nil {
		sess.say("`covey runtime rollback %s` returns to the image with version %s", r.Name, r.Previous.Version)
	}
}

func runtimeTable(all ...wire.Runtime) *table {
	const day, maxUsers = 24 * time.Hour, 5
	t := newTable("NAME", "VERSION", "AGE", "IMAGE", "FUNCTIONS")
	for _, r := range all {
		image, digest, _ := strings.Cut(r.Current.Artifacts[0].Image.Reference, "@sha256:")
		users := r.Users
		if len(users) > maxUsers {
			users = append(users[:maxUsers:maxUsers], fmt.Sprintf("+%d", len(users)-maxUsers))
		}
		age := fmt.Sprintf("%dd", time.Since(r.Current.Installed)/day)
		t.row(r.Name, r.Current.Version, age, fmt.Sprintf("%s@%.12s", image, digest), strings.Join(users, ","))
	}
	return t
}
