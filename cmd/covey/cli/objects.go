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

// bucketCommand is `covey bucket`.
func bucketCommand(sess *session) *cobra.Command {
	buckets := sourceCommands{sess, []string{"bucket"}}
	cmd := group("bucket", "Manage buckets, which S3's clients can use too",
		buckets.createCommand(), buckets.showCommand(), buckets.containerListCommand("object"), buckets.containerDeleteCommand("object"))
	cmd.Long = cmd.Short + `. For their contents, see "covey object".`
	return cmd
}

// command is `covey object`.
func (g objectCommands) command() *cobra.Command {
	return group("object", "Upload, download and delete the objects of a bucket", g.listCommand(), g.copyCommand(), &cobra.Command{
		Use: "delete [APP/]BUCKET:KEY...", Short: "Delete objects", Example: "  covey object delete photos:pets/cat.jpg",
		Args: cobra.MinimumNArgs(1), ValidArgsFunction: g.sourceNames("bucket"),
		RunE: g.eachEntry(g.parseKey, func(cmd *cobra.Command, c *client.Client, e entry) error {
			return c.DeleteObject(cmd.Context(), e.app, e.source, e.key)
		}),
	})
}

func (g objectCommands) listCommand() *cobra.Command {
	var recursive bool
	cmd := &cobra.Command{
		Use: "list [APP/]BUCKET[:PREFIX]", Short: "List the objects of a bucket",
		Example: "  covey object list photos\n  covey object list photos:2026/ --recursive",
		Args:    exactly(1, "BUCKET or BUCKET:PREFIX"), ValidArgsFunction: g.sourceNames("bucket"),
	}
	cmd.RunE = g.eachEntry(g.parseEntry, func(cmd *cobra.Command, c *client.Client, e entry) error {
		objects := []client.ObjectInfo{}
		t := newTable("KEY", "SIZE", "MODIFIED")
		for page, err := range client.Pages(client.All, func(next string, _ int) (*client.ObjectPage, error) {
			return c.Objects(cmd.Context(), e.app, e.source, e.key, next, recursive)
		}) {
			if err != nil {
				return err
			}
			for _, folder := range page.Folders {
				t.row(folder, "", "")
			}
			for _, info := range page.Objects {
				t.row(info.Key, size(info.Bytes), info.Modified)
			}
			objects = append(objects, page.Objects...)
		}
		return g.printTable(t, objects)
	})
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "list all keys instead of grouping them at slashes")
	return cmd
}

// isObject tells BUCKET:KEY from the name of a file.
func isObject(arg string) bool {
	return strings.Contains(arg, ":") && !strings.HasPrefix(arg, ".") && !strings.HasPrefix(arg, "/")
}

// copyCommand is `covey object copy`.
func (g objectCommands) copyCommand() *cobra.Command {
	var recursive bool
	cmd := &cobra.Command{
		Use: "copy FROM TO", Short: "Upload files or download objects",
		Long: `Upload files or download objects. One argument is [APP/]BUCKET:KEY. The other is a
file, or - for standard input or output. If TO is a directory or a key that ends in /,
the copy keeps its base name.

If FROM is a directory or a key that ends in /, everything below it is copied into TO, in
parallel. Files and objects of the same name are replaced. A symbolic link is copied as what it
leads to, if that is inside FROM. Any other link makes the command fail, after it has copied the rest.`,
		Example: "  covey object copy cat.jpg photos:pets/cat.jpg\n  covey object copy photos:pets/cat.jpg .\n" +
			"  covey object copy ./holiday photos:2026/holiday/\n  covey object copy photos:2026/ ./backup",
		Args:       exactly(2, "FROM and TO"),
		SuggestFor: []string{"get", "put"},
		RunE: g.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			from, to := args[0], args[1]
			switch {
			case isObject(from) == isObject(to):
				return usagef("one argument must be BUCKET:KEY and the other a file")
			case isObject(from) && (recursive || strings.HasSuffix(from, "/")):
				return g.downloadTree(cmd.Context(), c, from, to)
			case isObject(from):
				return g.download(cmd, c, from, to)
			}
			if info, err := os.Stat(from); err == nil && info.IsDir() && from != "-" {
				return g.putTree(cmd.Context(), c, from, to)
			}
			return g.put(cmd, c, from, to)
		}),
	}
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false, "download everything below the key, or all of BUCKET:, even without a final /")
	return cmd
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
		if info.Mode().IsRegular() { // a pipe, such as <(command), has no size
			length = info.Size()
		}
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
