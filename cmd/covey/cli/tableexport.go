package cli

import (
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// tableAttempts is how often a long command sends one request, on top of the client's own retries.
	// Those give up during an election, which must not end the work of an hour.
	tableAttempts = 6
	// tableTimeout limits each of those attempts.
	tableTimeout = 2 * time.Minute
	// exportAttempts is how often an export starts, if writes keep it from showing one moment.
	exportAttempts = 3
)

// transfer sums up an import or an export.
type transfer struct {
	App   string `json:"app"`
	Table string `json:"table"`
	Items uint64 `json:"items"`
	// Bytes is the size of the lines, without compression.
	Bytes  uint64 `json:"bytes"`
	TookMS int64  `json:"took_ms"`
}

func (t *transfer) amount() string { return fmt.Sprintf("%s (%s)", itemCount(t.Items), size(t.Bytes)) }

func (t *transfer) took() time.Duration {
	return time.Duration(t.TookMS) * time.Millisecond
}

func itemCount(n uint64) string {
	if n == 1 {
		return "1 item"
	}
	return fmt.Sprint(n, " items")
}

func (g itemCommands) exportCommand() *cobra.Command {
	var allowChanges bool
	cmd := &cobra.Command{
		Use: "export [APP/]NAME [FILE]", Short: "Write a typed table's items in DynamoDB's export format",
		Long: `Write all items of a typed table as DynamoDB's JSON, with one {"Item":{...}} on each line.
Without a FILE, or with -, they go to standard output. A FILE that ends in .gz is gzipped.
The items appear only once the export is complete. It needs the read scope.

An export shows the table as it was at one moment, and holds up no write. If an item is changed
or deleted before the export has read it, the export starts again. It fails after three attempts.`,
		Example: `  covey table export orders orders.json.gz
  covey table export orders | covey table import staging/orders -`,
		Args: between(1, 2, "NAME and an optional FILE"), ValidArgsFunction: g.tableThenFiles(),
		RunE: g.withName(func(cmd *cobra.Command, c *client.Client, app, name string, args []string) error {
			file := "-"
			if len(args) > 1 {
				file = args[1]
			}
			sum := &transfer{App: app, Table: name}
			started := time.Now()
			err := g.exportTo(cmd.Context(), c, file, sum, allowChanges)
			if err != nil {
				return fmt.Errorf("export %s: %w", args[0], err)
			}
			sum.TookMS = time.Since(started).Milliseconds()
			summary := fmt.Sprintf("exported %s from %s/%s in %v", sum.amount(), app, name, sum.took())
			if file == "-" {
				g.say("%s", summary)
				return nil
			}
			return g.printLine(sum, "%s", summary)
		}),
	}
	cmd.Flags().BoolVar(&allowChanges, "allow-changes", false, "go on whatever is written meanwhile; the export may then hold a part of a transaction")
	return cmd
}

// tableThenFiles completes a table as the first argument, and files as the others.
func (g itemCommands) tableThenFiles() cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return g.sourceNames("table")(cmd, args, prefix)
	}
}

// writeExport stores what write produces. After an error, the file is as it was before.
func (g itemCommands) writeExport(file string, write func(io.Writer) error) error {
	if file == "-" {
		return write(g.env.Stdout)
	}
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return usagef("%s is not a regular file; name one, or - for standard output", file)
	}
	if !strings.HasSuffix(file, ".gz") {
		return fsync.Replace(file, write)
	}
	return fsync.Replace(file, func(w io.Writer) error {
		buffered := bufio.NewWriter(w)                             // gzip writes a few hundred bytes at a time
		zipped, _ := gzip.NewWriterLevel(buffered, gzip.BestSpeed) // the level is valid
		if err := write(zipped); err != nil {
			return err
		}
		if err := zipped.Close(); err != nil {
			return err
		}
		return buffered.Flush()
	})
}

// exportPages is [client.Client.ExportItems].
type exportPages func(ctx context.Context, app, table, after string) (*wire.ExportPage, error)

// exportTo writes the table that sum names to a file, or for - to standard output.
func (g itemCommands) exportTo(ctx context.Context, c *client.Client, file string, sum *transfer, allowChanges bool) (err error) {
	write := func(w io.Writer) error { return g.export(ctx, c.ExportItems, w, sum) }
	if allowChanges {
		return g.writeExport(file, func(w io.Writer) error { return g.export(ctx, c.ExportChangingItems, w, sum) })
	} else if file == "-" {
		write = allOrNothing(write) // the reader of a pipe would take a failed attempt for the table
	}
	for range exportAttempts {
		*sum = transfer{App: sum.App, Table: sum.Table}
		if err = g.writeExport(file, write); !errors.Is(err, client.ErrConflict) {
			return err
		}
	}
	return fmt.Errorf("%w; try again when the table is quieter, or pass --allow-changes", err)
}

// allOrNothing holds back what write produces until it has succeeded.
func allOrNothing(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		held := new(spool)
		defer held.close()
		if err := write(held); err != nil {
			return err
		}
		_, err := io.Copy(w, held.reader())
		return err
	}
}

// export writes the table that sum names, and counts in it.
func (g itemCommands) export(ctx context.Context, pages exportPages, w io.Writer, sum *transfer) error {
	progress := g.meter()
	defer progress.clear()
	var lines []byte
	for page, err := range client.Pages(client.All, func(after string, _ int) (*wire.ExportPage, error) {
		return persist(ctx, func(ctx context.Context) (*wire.ExportPage, error) {
			return pages(ctx, sum.App, sum.Table, after)
		})
	}) {
		if err != nil {
			return err
		}
		lines = lines[:0]
		for _, item := range page.Items {
			lines = append(append(lines, item...), '\n')
		}
		if _, err := w.Write(lines); err != nil {
			return err
		}
		sum.Items += uint64(len(page.Items))
		sum.Bytes += uint64(len(lines))
		if page.Next != "" && !terminal(w) {
			progress.update("exported %s", sum.amount())
		}
	}
	return nil
}

// persist sends an idempotent request, and repeats it while the cluster is overloaded or has no leader.
func persist[T any](ctx context.Context, send func(context.Context) (T, error)) (T, error) {
	pause := backoff.New(500*time.Millisecond, 8*time.Second)
	for attempt := 1; ; attempt++ {
		limited, cancel := context.WithTimeout(ctx, tableTimeout)
		result, err := send(limited)
		cancel()
		if !mayPass(err) || attempt == tableAttempts {
			return result, err
		}
		if !pause.Wait(ctx) {
			return result, err
		}
	}
}

// mayPass reports whether an error may be gone in a moment. It is false for nil.
func mayPass(err error) bool {
	if answer, ok := errors.AsType[*client.Error](err); ok {
		return answer.Resend != wire.ResendNo || answer.Code == wire.CodeTimeout
	}
	_, lost := errors.AsType[*client.UnknownOutcomeError](err)
	return lost
}
