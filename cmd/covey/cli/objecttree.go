package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/project"
)

// parallelCopies is how many files `covey object copy` has in flight. Small ones then share the cluster's syncs.
const parallelCopies = 32

// treeFile is a file or an object, with its path below the folder or the prefix that is copied.
type treeFile struct {
	name  string
	bytes int64
	// refusal, if set, says why it cannot be copied.
	refusal error
}

// ownFaultError marks a failure that concerns only one file of a tree.
type ownFaultError struct{ error }

func (e ownFaultError) Unwrap() error { return e.error }

// asPrefix returns the prefix for the folder that a key names.
func asPrefix(key string) string {
	if key == "" || strings.HasSuffix(key, "/") {
		return key
	}
	return key + "/"
}

// putTree uploads the files in and below a folder.
func (g objectCommands) putTree(ctx context.Context, c *client.Client, folder, object string) error {
	to, err := g.parseEntry(object)
	if err != nil {
		return err
	}
	top := project.RealPath(folder)
	files, err := filesBelow([]string{top}, "")
	if err != nil {
		return fmt.Errorf("copy into bucket: %w", err)
	}
	return g.copyTree(ctx, files, func(ctx context.Context, f treeFile, progress io.Writer) error {
		if f.refusal != nil {
			return ownFaultError{f.refusal}
		}
		local, err := os.Open(filepath.Join(top, f.name))
		if err != nil {
			return ownFaultError{err}
		}
		defer local.Close() // read-only
		info, err := local.Stat()
		if err != nil {
			return ownFaultError{err}
		}
		open := func() (io.ReadCloser, error) {
			return io.NopCloser(io.TeeReader(io.NewSectionReader(local, 0, info.Size()), progress)), nil
		}
		return c.PutObject(ctx, to.app, to.source, asPrefix(to.key)+f.name, mime.TypeByExtension(path.Ext(f.name)), open, info.Size())
	})
}

// filesBelow lists the last of some folders, whose name in the tree is prefix. They are the real paths of the folders
// that lead there, from the top of the tree.
func filesBelow(folders []string, prefix string) (files []treeFile, _ error) {
	folder := folders[len(folders)-1]
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		f := treeFile{name: prefix + entry.Name()}
		target, info, err := followInside(folders[0], filepath.Join(folder, entry.Name()))
		switch {
		case err != nil:
			f.refusal = err
		case info.Mode().IsRegular():
			f.bytes = info.Size()
		case !info.IsDir():
			f.refusal = errors.New("it is neither a regular file nor a folder")
		case slices.Contains(folders, target):
			f.refusal = errors.New("it is a link to a folder that contains it")
		default:
			below, err := filesBelow(append(slices.Clip(folders), target), f.name+"/")
			if err != nil {
				return nil, err
			}
			files = append(files, below...)
			continue
		}
		files = append(files, f)
	}
	return files, nil
}

// followInside returns the real path of a file below top. It refuses a link that leaves top, which could lead to a private file.
func followInside(top, file string) (target string, _ fs.FileInfo, _ error) {
	info, err := os.Lstat(file)
	if err != nil || info.Mode()&fs.ModeSymlink == 0 {
		return file, info, err
	}
	if target, err = filepath.EvalSymlinks(file); err != nil {
		return "", nil, fmt.Errorf("follow the link: %w", err)
	}
	if _, inside := project.Relative(top, target); !inside {
		return "", nil, fmt.Errorf("it is a link to %s, which is outside the folder; copy that by itself", target)
	}
	info, err = os.Stat(target)
	return target, info, err
}

// downloadTree writes the objects below a prefix into a folder, each atomically.
func (g objectCommands) downloadTree(ctx context.Context, c *client.Client, object, folder string) error {
	from, err := g.parseEntry(object)
	if err != nil {
		return err
	} else if folder == "-" {
		return usagef("several objects cannot go to standard output; name a folder")
	}
	prefix := asPrefix(from.key)
	var files []treeFile
	for page, err := range client.Pages(client.All, func(next string, _ int) (*client.ObjectPage, error) {
		return c.Objects(ctx, from.app, from.source, prefix, next, true)
	}) {
		if err != nil {
			return fmt.Errorf("list bucket %s: %w", from.source, err)
		}
		for _, o := range page.Objects {
			if isMarker := strings.HasSuffix(o.Key, "/") && o.Bytes == 0; !isMarker { // S3's consoles make those for folders
				files = append(files, treeFile{name: strings.TrimPrefix(o.Key, prefix), bytes: o.Bytes})
			}
		}
	}
	if len(files) == 0 {
		return fmt.Errorf("bucket %s has no objects whose keys start with %q: %w", from.source, prefix, client.ErrNotFound)
	}
	if err := os.MkdirAll(folder, 0o777); err != nil {
		return err
	}
	return g.copyTree(ctx, files, func(ctx context.Context, f treeFile, progress io.Writer) error {
		name, err := filepath.Localize(f.name)
		if err != nil || name == "." { // as with ../ or //, it could replace another file
			return ownFaultError{errors.New("the key is no path within a folder; copy this object by itself")}
		}
		file := filepath.Join(folder, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o777); err != nil {
			return ownFaultError{err}
		}
		var getErr error
		err = fsync.Replace(file, func(w io.Writer) error {
			getErr = c.GetObject(ctx, from.app, from.source, prefix+f.name, io.MultiWriter(w, progress))
			return getErr
		})
		if isDeleted := errors.Is(getErr, client.ErrNotFound); isDeleted || getErr == nil && err != nil {
			return ownFaultError{err}
		}
		return err
	})
}

// copyTree copies files in parallel. It goes on after a failure that concerns one file, and stops after any other.
func (g objectCommands) copyTree(ctx context.Context, files []treeFile, copyOne func(context.Context, treeFile, io.Writer) error) error {
	var total, copied, copiedBytes int64
	for _, f := range files {
		total += f.bytes
	}
	bar := g.reporter().Bar(fmt.Sprintf("copying %d files", len(files)), max(total, 1), progressbar.OptionShowBytes(true))
	var mu sync.Mutex // guards the counts and the messages
	work, working := errgroup.WithContext(ctx)
	work.SetLimit(parallelCopies)
	for _, f := range files {
		if working.Err() != nil {
			break
		}
		work.Go(func() error {
			err := copyOne(working, f, tolerantBar{bar})
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				copied++
				copiedBytes += f.bytes
			case errors.As(err, new(ownFaultError)) || errors.Is(err, client.ErrInvalid):
				_ = bar.Clear() // a display error must not fail the copy
				g.say("cannot copy %s: %s", escapeControls(f.name), escapeControls(err.Error()))
			default:
				return fmt.Errorf("copy %s: %w", f.name, err)
			}
			return nil
		})
	}
	err := work.Wait()
	if err == nil {
		err = ctx.Err()
	}
	_ = bar.Finish() // likewise
	g.say("copied %d of %d files (%s)", copied, len(files), size(copiedBytes))
	if failed := int64(len(files)) - copied; err == nil && failed > 0 {
		return fmt.Errorf("%d of the files could not be copied", failed)
	}
	return err
}

// tolerantBar counts bytes. A repeated request may take it past its end, which is no error of the copy.
type tolerantBar struct{ bar *progressbar.ProgressBar }

func (t tolerantBar) Write(p []byte) (int, error) {
	_ = t.bar.Add(len(p))
	return len(p), nil
}
