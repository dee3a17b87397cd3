package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

// warmUp holds the flags for warming a version before an alias moves to it.
type warmUp struct {
	out       *printer
	instances string
	timeout   time.Duration
}

func (w *warmUp) register(cmd *cobra.Command, out *printer) {
	w.out = out
	f := cmd.Flags()
	f.StringVar(&w.instances, "warm", "", "instances to start per node before the alias moves, or auto to match the current version")
	f.DurationVar(&w.timeout, "warm-timeout", 2*time.Minute, "how long to wait for the --warm instances")
	completeFlag(cmd, "warm", "auto", "1", "2", "4")
}

// wanted reports whether --warm was given.
func (w *warmUp) wanted() bool { return w.instances != "" }

// check validates the flags.
func (w *warmUp) check() error {
	if !w.wanted() {
		return nil
	}
	if n, err := strconv.Atoi(w.instances); w.instances != "auto" && (err != nil || n < 1) {
		return usagef("--warm %q must be a positive number or auto", w.instances)
	}
	if w.timeout <= 0 {
		return usagef("--warm-timeout must be positive")
	}
	return nil
}

// run waits until a version is warm and prints progress to standard error.
func (w *warmUp) run(ctx context.Context, c *client.Client, app, name, alias string, version uint64) error {
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	in := wire.WarmRequest{Alias: alias}
	in.Instances, _ = strconv.Atoi(w.instances) // auto is 0
	previous := ""
	return c.WarmUp(ctx, app, name, version, in, func(r *wire.WarmReport) {
		parts := make([]string, len(r.Nodes))
		for i, at := range r.Nodes {
			parts[i] = fmt.Sprintf("%s %d/%d", at.Name, at.Ready, at.Wanted)
		}
		if text := strings.Join(parts, ", "); text != previous {
			previous = text
			w.out.say("warming up version %d: %s", version, text)
		}
	})
}

// alias warms the versions that a change adds to an alias.
func (w *warmUp) alias(ctx context.Context, c *client.Client, app, name, alias string, change *wire.AliasChange) error {
	f, err := c.Function(ctx, app, name)
	if err != nil {
		return err
	}
	if change.Version == 0 {
		change.Version = f.Latest // pin $LATEST to the version being warmed
	}
	has := map[uint64]bool{0: true}
	for _, old := range f.Aliases {
		if old.Name == alias {
			has[old.Version], has[old.Other] = true, true
		}
	}
	for _, version := range []uint64{change.Version, change.Other} {
		if has[version] {
			continue
		}
		if err := w.run(ctx, c, app, name, alias, version); err != nil {
			return fmt.Errorf("%s was not moved: version %d: %w", alias, version, err)
		}
	}
	return nil
}
