package cli

import (
	"fmt"
	"io"
	"mime"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/node/client"
)

// objectCommands manage buckets and their objects.
type objectCommands struct{ *session }

func (g objectCommands) command() *cobra.Command {
	buckets := sourceCommands{g.session, []string{"bucket"}}
	remove := buckets.deleteEntriesCommand("objects", func(cmd *cobra.Command, c *client.Client, e entry) error {
		return c.DeleteObject(cmd.Context(), e.app, e.source, e.key)
	})
	remove.Example += "\n  covey bucket delete photos:pets/cat.jpg"
	cmd := group("bucket", "Manage buckets of objects, which S3's clients can use too",
		buckets.createCommand(), buckets.showCommand(), g.listCommand(buckets), g.copyCommand(), remove)
	cmd.SuggestFor = []string{"object"}
	return cmd
}

func (g objectCommands) listCommand(buckets sourceCommands) *cobra.Command {
	var recursive bool
	cmd := buckets.listEntriesCommand("objects", func(cmd *cobra.Command, c *client.Client, e entry) error {
		objects, t := []client.ObjectInfo{}, newTable("KEY", "SIZE", "MODIFIED")
		for next, more := "", true; more; more = next != "" {
			page, err := c.Objects(cmd.Context(), e.app, e.source, e.key, next, recursive)
			if err != nil {
				return err
			}
			for _, folder := range page.Folders {
				t.row(folder, "", "")
			}
			for _, info := range page.Objects {
				t.row(info.Key, size(info.Bytes), info.Modified)
			}
			objects, next = append(objects, page.Objects...), page.Next
		}
		return g.printTable(t, objects)
	})
	cmd.Example += "\n  covey bucket list photos\n  covey bucket list photos:2026/ --recursive"
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "list all keys instead of grouping them at slashes")
	return cmd
}

// isObject tells BUCKET:KEY from the name of a file.
func isObject(arg string) bool {
	return strings.Contains(arg, ":") && !strings.HasPrefix(arg, ".") && !strings.HasPrefix(arg, "/")
}

// copyCommand is `covey bucket copy`.
func (g objectCommands) copyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "copy FROM TO", Short: "Upload a file or download an object",
		Long: `Upload a file or download an object. One argument is [APP/]BUCKET:KEY. The other is a
file, or - for standard input or output. If TO is a directory or a key that ends in /,
the copy keeps its base name.`,
		Example:    "  covey bucket copy cat.jpg photos:pets/cat.jpg\n  covey bucket copy photos:pets/cat.jpg .",
		Args:       exactly(2, "FROM and TO"),
		SuggestFor: []string{"get", "put"},
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			switch {
			case isObject(args[0]) == isObject(args[1]):
				return usagef("one argument must be BUCKET:KEY and the other a file")
			case isObject(args[0]):
				return g.download(cmd, c, args[0], args[1])
			}
			return g.put(cmd, c, args[0], args[1])
		}),
	}
}

// put uploads a file or standard input.
func (g objectCommands) put(cmd *cobra.Command, c *client.Client, file, object string) error {
	to, err := g.parseEntry(object)
	if err != nil {
		return err
	}
	if to.key == "" || strings.HasSuffix(to.key, "/") {
		to.key += filepath.Base(file)
	}
	length := int64(-1)
	open := func() (io.ReadCloser, error) { return io.NopCloser(g.env.Stdin), nil }
	if file != "-" {
		info, err := os.Stat(file)
		if err != nil {
			return fmt.Errorf("copy into bucket: %w", err)
		}
		length = info.Size()
		open = func() (io.ReadCloser, error) { return os.Open(file) }
	}
	if err := c.PutObject(cmd.Context(), to.app, to.source, to.key, mime.TypeByExtension(path.Ext(to.key)), open, length); err != nil {
		return fmt.Errorf("copy into bucket %s: %w", to.source, err)
	}
	return nil
}

// download writes an object to standard output, or atomically to a file.
func (g objectCommands) download(cmd *cobra.Command, c *client.Client, object, file string) error {
	from, err := g.parseKey(object)
	if err != nil {
		return err
	}
	write := func(w io.Writer) error {
		if err := c.GetObject(cmd.Context(), from.app, from.source, from.key, w); err != nil {
			return fmt.Errorf("copy %s from bucket %s: %w", from.key, from.source, err)
		}
		return nil
	}
	if file == "-" {
		return write(g.env.Stdout)
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		file = filepath.Join(file, path.Base(from.key))
	}
	return fsync.Replace(file, write)
}
