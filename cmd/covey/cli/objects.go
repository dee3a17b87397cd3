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

// objectCommands read and write the objects in a bucket.
type objectCommands struct{ *session }

func (g objectCommands) command() *cobra.Command {
	return group("object", "Manage the objects in a bucket", g.listCommand(), g.copyCommand(),
		g.eachObject("get", "Write objects to standard output", g.cat), g.eachObject("delete", "Delete objects", deleteObject))
}

// object identifies an object. Its key may be empty or a prefix.
type object struct{ app, bucket, key string }

// object parses "[APP/]BUCKET:KEY". ok is false for a file name, which has no colon or
// starts with "." or "/".
func (g objectCommands) object(arg string) (o object, ok bool, err error) {
	name, key, colon := strings.Cut(arg, ":")
	if !colon || strings.HasPrefix(arg, ".") || strings.HasPrefix(arg, "/") {
		return o, false, nil
	}
	o.key = key
	o.app, o.bucket, err = g.parseName(name)
	return o, true, err
}

// listCommand is `covey object list`.
func (g objectCommands) listCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "list [APP/]BUCKET[:PREFIX]", Short: "List the objects in a bucket",
		Example: "  covey object list photos\n  covey object list photos:2026/ --recursive",
		Args:    exactly(1, "BUCKET"), ValidArgsFunction: g.sourceNames("bucket"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			o, named, err := g.object(args[0])
			if err == nil && !named {
				o.app, o.bucket, err = g.parseName(args[0])
			}
			if err != nil {
				return err
			}
			objects, t := []client.ObjectInfo{}, newTable("KEY", "SIZE", "MODIFIED")
			for next, more := "", true; more; more = next != "" {
				page, err := c.Objects(cmd.Context(), o.app, o.bucket, o.key, next, all)
				if err != nil {
					return fmt.Errorf("list bucket %s: %w", args[0], err)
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
		}),
	}
	cmd.Flags().BoolVarP(&all, "recursive", "r", false, "list all keys instead of grouping them at slashes")
	return cmd
}

// copyCommand is `covey object copy`.
func (g objectCommands) copyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "copy FROM TO", Short: "Upload a file or download an object",
		Long: `Upload a file or download an object. One argument is [APP/]BUCKET:KEY. The other is a
file, or - for standard input or output. If TO is a directory or a key that ends in /,
the copy keeps its base name.`,
		Example: "  covey object copy cat.jpg photos:pets/cat.jpg\n  covey object copy photos:pets/cat.jpg .",
		Args:    exactly(2, "FROM and TO"),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			from, remote, err := g.object(args[0])
			if err != nil {
				return err
			}
			to, into, err := g.object(args[1])
			switch {
			case err != nil:
				return err
			case remote == into:
				return usagef("one argument must be BUCKET:KEY and the other a file")
			case remote:
				return g.download(cmd, c, from, args[1])
			}
			return g.put(cmd, c, args[0], to)
		}),
	}
}

// put uploads a file or standard input.
func (g objectCommands) put(cmd *cobra.Command, c *client.Client, file string, to object) error {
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
	if err := c.PutObject(cmd.Context(), to.app, to.bucket, to.key, mime.TypeByExtension(path.Ext(to.key)), open, length); err != nil {
		return fmt.Errorf("copy into bucket %s: %w", to.bucket, err)
	}
	return nil
}

// download writes an object to a file atomically.
func (g objectCommands) download(cmd *cobra.Command, c *client.Client, from object, file string) (err error) {
	if file == "-" {
		return g.cat(cmd, c, from)
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		file = filepath.Join(file, path.Base(from.key))
	}
	err = fsync.Replace(file, func(w io.Writer) error { return c.GetObject(cmd.Context(), from.app, from.bucket, from.key, w) })
	if err != nil {
		return fmt.Errorf("copy %s from bucket %s: %w", from.key, from.bucket, err)
	}
	return nil
}

func (g objectCommands) cat(cmd *cobra.Command, c *client.Client, from object) error {
	if err := c.GetObject(cmd.Context(), from.app, from.bucket, from.key, g.env.Stdout); err != nil {
		return fmt.Errorf("read %s from bucket %s: %w", from.key, from.bucket, err)
	}
	return nil
}

// eachObject returns a command that calls do for each object argument.
func (g objectCommands) eachObject(name, short string, do func(*cobra.Command, *client.Client, object) error) *cobra.Command {
	return &cobra.Command{
		Use: name + " [APP/]BUCKET:KEY...", Short: short, Example: "  covey object " + name + " photos:pets/cat.jpg",
		Args: cobra.MinimumNArgs(1),
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			for _, arg := range args {
				o, ok, err := g.object(arg)
				if err == nil && (!ok || o.key == "") {
					err = usagef("%q is not an object: want [APP/]BUCKET:KEY", arg)
				}
				if err == nil {
					err = do(cmd, c, o)
				}
				if err != nil {
					return err
				}
			}
			return nil
		}),
	}
}

func deleteObject(cmd *cobra.Command, c *client.Client, o object) error {
	if err := c.DeleteObject(cmd.Context(), o.app, o.bucket, o.key); err != nil {
		return fmt.Errorf("delete %s from bucket %s: %w", o.key, o.bucket, err)
	}
	return nil
}
