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

	"github.com/covey-dev/covey/node/client"
)

// object is where an object lies. Its key may be empty, or the beginning of others.
type object struct{ app, bucket, key string }

// object reads "[APP/]BUCKET:KEY". ok is false for what is a file: it has no colon, or
// begins like a path.
func (a *app) object(arg string) (o object, ok bool, err error) {
	name, key, colon := strings.Cut(arg, ":")
	if !colon || strings.HasPrefix(arg, ".") || strings.HasPrefix(arg, "/") {
		return o, false, nil
	}
	o.key = key
	o.app, o.bucket, err = a.function(name)
	return o, true, err
}

// objectsCommand is `covey bucket ls`.
func (a *app) objectsCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use: "ls [APP/]BUCKET[:PREFIX]", Short: "List the objects of a bucket",
		Example: "  covey bucket ls photos\n  covey bucket ls photos:2026/ --recursive",
		Args:    exactly(1, "BUCKET"), ValidArgsFunction: a.sourceNames("bucket"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			o, named, err := a.object(args[0])
			if err == nil && !named {
				o.app, o.bucket, err = a.function(args[0])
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
			if a.json() {
				return a.printJSON(objects)
			}
			return t.write(a.env.Stdout)
		}),
	}
	cmd.Flags().BoolVarP(&all, "recursive", "r", false, "also what is in folders")
	return cmd
}

// copyCommand is `covey bucket cp`.
func (a *app) copyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "cp FILE [APP/]BUCKET:KEY | cp [APP/]BUCKET:KEY FILE", Short: "Copy a file into a bucket, or an object out of it",
		Long: "Copy a file into a bucket, or an object out of it. One of the two is BUCKET:KEY; the other is a\n" +
			"file, or - for the standard input or output. Without a name the last part of the other's is taken.",
		Example: "  covey bucket cp cat.jpg photos:pets/cat.jpg\n  covey bucket cp photos:pets/cat.jpg .",
		Args:    exactly(2, "two places"),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			from, remote, err := a.object(args[0])
			if err != nil {
				return err
			}
			to, into, err := a.object(args[1])
			switch {
			case err != nil:
				return err
			case remote == into:
				return usagef("one of the two must be BUCKET:KEY and the other a file")
			case remote:
				return a.download(cmd, c, from, args[1])
			}
			return a.put(cmd, c, args[0], to)
		}),
	}
}

// put stores a file, or the standard input.
func (a *app) put(cmd *cobra.Command, c *client.Client, file string, to object) error {
	if to.key == "" || strings.HasSuffix(to.key, "/") {
		to.key += filepath.Base(file)
	}
	length := int64(-1)
	open := func() (io.ReadCloser, error) { return io.NopCloser(a.env.Stdin), nil }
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

// download writes an object to a file, which gets its name once it is whole.
func (a *app) download(cmd *cobra.Command, c *client.Client, from object, file string) (err error) {
	if file == "-" {
		return a.cat(cmd, c, from)
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		file = filepath.Join(file, path.Base(from.key))
	}
	f, err := os.CreateTemp(filepath.Dir(file), ".covey-*")
	if err != nil {
		return fmt.Errorf("copy from bucket: %w", err)
	}
	defer func() {
		if err != nil {
			_ = os.Remove(f.Name())
		}
	}()
	err = c.GetObject(cmd.Context(), from.app, from.bucket, from.key, f)
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err == nil {
		err = os.Rename(f.Name(), file)
	}
	if err != nil {
		return fmt.Errorf("copy %s from bucket %s: %w", from.key, from.bucket, err)
	}
	return nil
}

func (a *app) cat(cmd *cobra.Command, c *client.Client, from object) error {
	if err := c.GetObject(cmd.Context(), from.app, from.bucket, from.key, a.env.Stdout); err != nil {
		return fmt.Errorf("read %s from bucket %s: %w", from.key, from.bucket, err)
	}
	return nil
}

// catCommand is `covey bucket cat`, removeObjectCommand `covey bucket rm`.
func (a *app) catCommand() *cobra.Command {
	return a.eachObject("cat", "Write objects to the standard output", a.cat)
}

func (a *app) removeObjectCommand() *cobra.Command {
	return a.eachObject("rm", "Delete objects", func(cmd *cobra.Command, c *client.Client, o object) error {
		if err := c.DeleteObject(cmd.Context(), o.app, o.bucket, o.key); err != nil {
			return fmt.Errorf("delete %s from bucket %s: %w", o.key, o.bucket, err)
		}
		return nil
	})
}

// eachObject is a command that does something with each object that it is given.
func (a *app) eachObject(name, short string, do func(*cobra.Command, *client.Client, object) error) *cobra.Command {
	return &cobra.Command{
		Use: name + " [APP/]BUCKET:KEY...", Short: short, Example: "  covey bucket " + name + " photos:pets/cat.jpg",
		Args: cobra.MinimumNArgs(1),
		RunE: a.with(func(cmd *cobra.Command, c *client.Client, args []string) error {
			for _, arg := range args {
				o, ok, err := a.object(arg)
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
