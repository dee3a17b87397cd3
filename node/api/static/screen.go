package static

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/bucket"
	"github.com/covey-dev/covey/internal/filekind"
)

// This file keeps private files from the visitors of public routes. A visitor cannot tell such a file from a missing one,
// so the log says why it is withheld, once for as long as the cache has the verdict.

// screenPackaged returns fs.ErrNotExist if a file looks private, unless its version publishes it. name is its path in the
// package, which is unpacked in dir.
func (s *Server) screenPackaged(ctx context.Context, v *state.Version, dir, name string, content io.ReaderAt) error {
	return s.screen(ctx, fmt.Sprintf("version %s %d %q", v.Key, v.Nonce, name), func() (withheld bool, _ error) {
		names, err := namesOf(dir, name)
		if err != nil {
			return false, fmt.Errorf("follow the links to a static file: %w", err)
		}
		if slices.ContainsFunc(names, func(name string) bool { return filekind.Listed(v.Config.GetPublish(), name) }) {
			return false, nil
		}
		for _, name := range names {
			kind, err := filekind.Private(name, io.NewSectionReader(content, 0, math.MaxInt64))
			if err != nil {
				return false, fmt.Errorf("read a static file: %w", err)
			}
			if kind != "" {
				s.log.Warn().Stringer("function", v.Key).Str("file", name).Str("looks_like", kind).
					Str("remedy", "to serve it, waive it with publish:PATH in covey.yaml, or list it in the version's field publish").
					Msg("public route withholds a private file")
				return true, nil
			}
		}
		return false, nil
	})
}

// namesOf returns the path of a package's file without links to folders, as a deploy sees it. If the file is a link
// itself, the path of its target follows.
func namesOf(dir, name string) (names []string, _ error) {
	top, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return nil, err
	}
	folder, err := filepath.EvalSymlinks(filepath.Join(top, path.Dir(name)))
	if err != nil {
		return nil, err
	}
	own := filepath.Join(folder, path.Base(name))
	target, err := filepath.EvalSymlinks(own)
	if err != nil {
		return nil, err
	}
	for _, file := range slices.Compact([]string{own, target}) {
		inside, err := filepath.Rel(top, file)
		if err != nil {
			return nil, err
		}
		names = append(names, filepath.ToSlash(inside))
	}
	return names, nil
}

// screenObject returns fs.ErrNotExist if an object looks private. name is its path below the route. A route that is not
// screened withholds only secrets, because its visitors may rely on its other files.
func (s *Server) screenObject(ctx context.Context, in bucket.Bucket, o *bucket.Object, name, identity string, screened bool) error {
	return s.screen(ctx, fmt.Sprintf("object %q %t %s", name, screened, identity), func() (withheld bool, _ error) {
		content := s.buckets.Read(ctx, o, 0, min(o.GetBytes(), filekind.BytesNeeded(name)))
		defer content.Close() // read-only
		kind, err := filekind.Private(name, content)
		if err != nil {
			return false, fmt.Errorf("read a static file: %w", err)
		}
		if kind == "" || !screened && kind != filekind.Secret {
			return false, nil
		}
		s.log.Warn().Str("bucket", in.StoredName()).Str("file", o.Key).Str("looks_like", kind).
			Str("remedy", "to serve it, store it with the metadata publish: true").Msg("public route withholds a private file")
		return true, nil
	})
}

// screen returns fs.ErrNotExist if judge withholds a file. It caches the verdict under key, but no error.
func (s *Server) screen(ctx context.Context, key string, judge func() (withheld bool, _ error)) error {
	const serve, withhold = "s", "w"
	verdict, err := s.verdicts.small(ctx, key, int64(len(serve)), func(to io.Writer) error {
		withheld, err := judge()
		if err != nil {
			return err
		}
		verdict := serve
		if withheld {
			verdict = withhold
		}
		_, err = io.WriteString(to, verdict)
		return err
	})
	if err == nil && string(verdict) != serve {
		return fs.ErrNotExist
	}
	return err
}
