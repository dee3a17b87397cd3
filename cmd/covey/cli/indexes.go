package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/table/typed"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// stuckPatience is how long a wait for indexes bears an error that needs an operator. The leader
	// retries each second, so an error may outlive its cause by that long.
	stuckPatience = 3 * time.Second
	// stallPatience is how long it bears a lack of progress for any other reason.
	stallPatience = 2 * time.Minute
)

// createCommand is `covey table create`.
func (g itemCommands) createCommand() *cobra.Command {
	var confirm func(string, ...any) error
	cmd := sourceCommands{g.session, []string{"table"}}.createCommandWith(
		func(o origin, ctx context.Context, c *client.Client, spec wire.SourceSpec, replace bool) (*wire.Source, error) {
			if replace && len(spec.Key) > 0 {
				return g.replaceTyped(ctx, c, o, spec, confirm)
			}
			return o.store(ctx, c, spec, replace)
		})
	confirm = g.confirmationOnce(cmd)
	cmd.Long = `Create a table. Without --key it holds plain values. With --key it is typed: DynamoDB's API reads
and writes its items, and it can have indexes. The key can never change.

To add or delete one index of a live table, see covey table index. With --replace, the command asks
before it deletes or redefines an index or lets items expire, and waits until new indexes are ready.`
	cmd.Example += `
  covey table create sessions --key id --expires expiresAt
  covey table create orders --key buyer,placed:number --indexes '{"byPhase":{"key":["phase"]}}'`
	return cmd
}

// replaceTyped creates a typed table or replaces its settings, and waits for its indexes.
func (g itemCommands) replaceTyped(ctx context.Context, c *client.Client, o origin, spec wire.SourceSpec, confirm func(string, ...any) error) (*wire.Source, error) {
	old, err := c.Source(ctx, o.app, o.kind, o.name)
	if errors.Is(err, client.ErrNotFound) {
		return o.store(ctx, c, spec, false)
	} else if err != nil {
		return nil, err
	}
	if losses := tableLosses(old.SourceSpec, spec); losses != nil {
		if err := confirm("delete %s", strings.Join(losses, ", and ")); err != nil {
			return nil, err
		}
	}
	source, err := c.PutSource(ctx, o.app, o.kind, o.name, spec, old.Revision)
	if err != nil {
		return nil, err
	}
	return source, g.awaitIndexes(ctx, c, o.app, o.name)
}

// tableLosses describes what new settings would delete from a typed table.
func tableLosses(old, spec wire.SourceSpec) (losses []string) {
	losses = typed.DroppedIndexes(string(old.Indexes), string(spec.Indexes))
	if spec.Expires != "" && spec.Expires != old.Expires {
		losses = append(losses, fmt.Sprintf("the items whose %s has passed", spec.Expires))
	}
	return losses
}

// indexCommand is `covey table index`.
func (g itemCommands) indexCommand() *cobra.Command {
	cmd := group("index", "Manage the indexes of a live typed table", g.createIndexCommand(), g.deleteIndexCommand())
	cmd.Long = cmd.Short + `. The other indexes and settings stay as they are.
"covey table show" lists them. If a covey.yaml defines the table, change the file instead,
because its next deploy restores the indexes that it lists.`
	return cmd
}

func (g itemCommands) createIndexCommand() *cobra.Command {
	var index typed.Index
	cmd := &cobra.Command{
		Use: "create [APP/]TABLE INDEX KEY[,SORTKEY]", Short: "Create an index, and wait until it is ready",
		Long: `Create an index of a typed table, and wait until it has all items. Each attribute of its key is NAME,
NAME:number or NAME:binary. The table stays in use meanwhile.

Ctrl-C leaves the build running. To wait for it again, repeat the command.`,
		Example: `  covey table index create orders byPhase phase,placed:number
  covey table index create orders byTotal buyer,total:number --local --include phase`,
		Args: exactly(3, "TABLE, INDEX and KEY"), ValidArgsFunction: g.sourceNames("table"),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) (err error) {
			index.Name = args[1]
			if index.Key, err = typed.ParseKey(strings.Split(args[2], ",")); err != nil {
				return usagef("the key of index %s: %w", index.Name, err)
			}
			source, err := editIndexes(cmd.Context(), c, origin{app, "table", name}, func(d *typed.Definition) error {
				old := d.Index(index.Name)
				if old == nil {
					d.Indexes = append(d.Indexes, index)
				} else if old.String() != index.String() {
					return fmt.Errorf("%w: it exists as %s; delete it first, or use another name", client.ErrConflict, old)
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("create index %s of table %s: %w", index.Name, args[0], err)
			}
			if err := g.awaitIndexes(cmd.Context(), c, app, name); err != nil {
				return err
			}
			return g.printLine(source, "index %s of table %s/%s is ready", index.Name, app, name)
		}),
	}
	cmd.Flags().BoolVar(&index.Local, "local", false, "make it a local index, which has the table's partition key")
	cmd.Flags().StringSliceVar(&index.Include, "include", nil, `attributes that the index returns besides the keys (default all; "" for none)`)
	return cmd
}

func (g itemCommands) deleteIndexCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete [APP/]TABLE INDEX", Short: "Delete an index, and keep the items",
		Example: "  covey table index delete orders byPhase",
		Args:    exactly(2, "TABLE and INDEX"), ValidArgsFunction: g.tableThenIndex,
	}
	confirm := g.confirmationOnce(cmd)
	cmd.RunE = g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
		index := args[1]
		_, err := editIndexes(cmd.Context(), c, origin{app, "table", name}, func(d *typed.Definition) error {
			if d.Index(index) == nil {
				return fmt.Errorf("%w; `covey table show %s` lists the indexes", client.ErrNotFound, args[0])
			}
			d.Indexes = slices.DeleteFunc(d.Indexes, func(i typed.Index) bool { return i.Name == index })
			return confirm("make the queries of index %s fail", index)
		})
		if err != nil {
			return fmt.Errorf("delete index %s of table %s: %w", index, args[0], err)
		}
		g.say("deleted index %s of table %s/%s", index, app, name)
		return nil
	})
	return cmd
}

// tableThenIndex completes a table, and then one of its indexes.
func (g itemCommands) tableThenIndex(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return g.sourceNames("table")(cmd, args, prefix)
	}
	return g.completer(func(ctx context.Context, c *client.Client) (names []string, _ error) {
		app, name, err := g.parseName(args[0])
		if err != nil {
			return nil, err
		}
		status, err := c.TableStatus(ctx, app, name)
		if err != nil {
			return nil, err
		}
		for _, index := range status.Indexes {
			names = append(names, index.Name)
		}
		return names, nil
	})(cmd, nil, prefix)
}

// editIndexes stores the indexes that edit leaves in a table's definition. It fails with
// client.ErrConflict rather than overwrite a concurrent change.
func editIndexes(ctx context.Context, c *client.Client, o origin, edit func(*typed.Definition) error) (*wire.Source, error) {
	source, err := c.Source(ctx, o.app, o.kind, o.name)
	if err != nil {
		return nil, err
	}
	if len(source.Key) == 0 {
		return nil, errors.New("the table holds plain values; only a table that was created with --key can have indexes")
	}
	settings := &clusterpb.Source{Key: source.Key, Indexes: string(source.Indexes)}
	definition, err := typed.DefinitionOf(settings)
	if err != nil {
		return nil, err
	}
	if err := edit(&definition); err != nil {
		return nil, err
	}
	definition.CopyTo(settings)
	source.Indexes = []byte(settings.GetIndexes())
	return c.PutSource(ctx, o.app, o.kind, o.name, source.SourceSpec, source.Revision)
}

// awaitTables waits for the indexes of a release's tables, even of those that it has not changed. A
// deploy that is repeated after an interrupt thus waits again.
func (s *session) awaitTables(ctx context.Context, c *client.Client, app string, sources map[string]wire.AppSource) error {
	for _, source := range slices.Sorted(maps.Keys(sources)) {
		name, isTable := strings.CutPrefix(source, "table/")
		if !isTable || len(sources[source].Key) == 0 {
			continue
		}
		if err := s.awaitIndexes(ctx, c, app, name); err != nil {
			return err
		}
	}
	return nil
}

// awaitIndexes blocks until a typed table's indexes are ready, and its expiry applies to all items.
func (s *session) awaitIndexes(ctx context.Context, c *client.Client, app, name string) error {
	table := app + "/" + name
	err := awaitBackfill(ctx, &s.printer, table, func(ctx context.Context) (*wire.TableStatus, error) { return c.TableStatus(ctx, app, name) })
	if err != nil && ctx.Err() != nil {
		return &unfinishedError{fmt.Errorf("stopped waiting for table %s; the build keeps running, and `covey table show %[1]s` has its progress", table)}
	}
	return err
}

// awaitBackfill polls a table's status until it has no backfill, or that is stuck.
func awaitBackfill(ctx context.Context, p *printer, table string, poll func(context.Context) (*wire.TableStatus, error)) error {
	progress := p.meter()
	defer progress.clear()
	pause := backoff.New(50*time.Millisecond, time.Second)
	var last *wire.Backfill
	var changed time.Time
	for {
		status, err := persist(ctx, poll)
		if err != nil {
			return fmt.Errorf("wait for the indexes of table %s: %w", table, err)
		}
		b := status.Backfill
		if b == nil {
			return nil
		}
		if last == nil {
			p.say("table %s is %s; Ctrl-C stops only the wait", table, b.Task())
		}
		if last == nil || b.Done != last.Done || b.Remedy != last.Remedy {
			changed = time.Now()
		}
		last = b
		patience := stallPatience
		if b.Remedy != "" {
			patience = stuckPatience
		}
		if time.Since(changed) > patience {
			return fmt.Errorf("table %s is stuck %s at %s: %s", table, b.Task(), b.Progress(), stuckCause(b))
		}
		progress.update("%s: %s", b.Task(), b.Progress())
		if !pause.Wait(ctx) {
			return ctx.Err()
		}
	}
}

// stuckCause says why a backfill does not advance, and what to do.
func stuckCause(b *wire.Backfill) string {
	return cmp.Or(b.Error, "it makes no progress") + "; " + cmp.Or(b.Remedy, "see `covey status`") + "; the cluster keeps trying"
}

// showTyped is `covey table show` for a typed table. It prints the definition even if the state is unavailable.
func (s *session) showTyped(ctx context.Context, c *client.Client, source *wire.Source) error {
	status, err := c.TableStatus(ctx, source.App, source.Name)
	if err != nil {
		s.say("the state of the items and indexes is unavailable: %v", err)
		status = nil
	}
	t := newTable(source.Kind, source.App+"/"+source.Name)
	spec := source.SourceSpec
	if status != nil {
		spec.Indexes = nil // each gets a row
	}
	settingRows(t, trigger.Lookup(source.Kind).SourceSettings(), &spec)
	if status != nil {
		tableStatusRows(t, status)
	}
	t.row("triggers", strings.Join(source.Triggers, ","))
	t.row("updated", source.Updated)
	return s.printTable(t, struct {
		*wire.Source
		Status *wire.TableStatus `json:"status,omitempty"`
	}{source, status})
}

func tableStatusRows(t *table, status *wire.TableStatus) {
	b := cmp.Or(status.Backfill, &wire.Backfill{})
	for _, index := range status.Indexes {
		state := index.State
		if state == wire.IndexBuilding {
			state += ", " + b.Progress()
		}
		t.row("index "+index.Name, index.Definition+": "+state)
	}
	if b.Expiry {
		t.row("expiry", "applying, "+b.Progress())
	}
	if b.Error != "" {
		t.row("problem", stuckCause(b))
	}
	t.row("items", status.Items)
	t.row("size", size(status.Bytes))
}
