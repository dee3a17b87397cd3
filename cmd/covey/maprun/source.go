package maprun

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/project"
)

// source reads the inputs of `covey map`: lines, the files at and below paths, or the objects below a prefix.
type source struct {
	*Config
	lines  *lineFiles
	paths  []string
	client *client.Client
	// root is the deepest folder that holds all paths, or BUCKET: and the prefix up to its last slash.
	root string
	// maxPayload is that of the run's version; see [wire.ResolvedVersion].
	maxPayload int64

	// total is the number of inputs, or 0 while that is unknown.
	total atomic.Int64
	// err is why the inputs ended early. Read it only after the stream is closed.
	err error
}

// openSource checks the paths of the inputs, and counts lines that do not come from a pipe.
func openSource(cfg *Config) (_ *source, err error) {
	s := &source{Config: cfg}
	paths := cfg.Paths
	lineFile := slices.IndexFunc(paths, IsJSONLines)
	otherFile := slices.IndexFunc(paths, func(path string) bool { return !IsJSONLines(path) })
	switch {
	case cfg.Lines && s.Objects != nil:
		return nil, project.Inputf("--lines reads standard input or files on this computer")
	case s.Objects != nil:
		s.root = s.Objects.Bucket + ":" + s.Objects.Key[:strings.LastIndexByte(s.Objects.Key, '/')+1]
	case len(paths) == 0, len(paths) == 1 && paths[0] == "-":
		s.lines = &lineFiles{paths: []string{"-"}, stdin: cfg.Stdin}
	case cfg.Lines, otherFile < 0:
		s.lines = &lineFiles{paths: paths, stdin: cfg.Stdin}
	case lineFile >= 0:
		return nil, project.Inputf("each line of %s is an input, but %s is a file or a folder; map them separately, or name their folder to make each file one input",
			paths[lineFile], paths[otherFile])
	default:
		s.paths = paths
		if s.root, err = commonFolder(paths); err != nil {
			return nil, project.Inputf("read inputs: %w", err)
		}
	}
	if s.lines != nil {
		total, err := s.lines.count()
		if err != nil {
			return nil, err
		}
		s.total.Store(total)
	}
	switch {
	case cfg.Lines:
		cfg.ContentType = cmp.Or(cfg.ContentType, "text/plain")
	case len(s.paths) != 1:
	case hasExtension(s.paths[0], ".txt", ".list", ".lst", ".csv", ".tsv"):
		cfg.Say("note: %s is one input; to make each of its lines an input, add --lines", s.paths[0])
	case hasExtension(s.paths[0], ".json"):
		cfg.Say("note: %s is one input; to make each element of an array an input, pipe it through jq -c '.[]'", s.paths[0])
	}
	if cfg.Batch > 0 && (cfg.Objects != nil || cfg.OutPrefix != nil) {
		return nil, project.Inputf("--batch joins inputs and divides results on this computer, so neither can be in a bucket")
	}
	return s, nil
}

// count finds the number of files or objects.
func (s *source) count(ctx context.Context, c *client.Client) error {
	s.client = c
	s.eachFile(func(string, error) bool { s.total.Add(1); return true })
	if s.Objects == nil {
		return nil
	}
	if err := s.eachInputObject(ctx, func(client.MapInput) bool { s.total.Add(1); return true }); err != nil {
		return err
	}
	if s.total.Load() == 0 {
		return project.Inputf("the bucket %s has no inputs whose keys begin with %q", s.Objects.Bucket, s.Objects.Key)
	}
	return nil
}

func (s *source) description() string {
	switch {
	case s.Objects != nil:
		return "objects below " + s.root
	case s.root != "":
		return "files below " + s.root
	}
	return "lines"
}

// resultName returns the name of an input's result: its line's number, or its path below root.
func (s *source) resultName(name string, number uint32) string {
	if name == "" {
		return fmt.Sprintf("%06d", number)
	}
	if s.Objects != nil {
		return name[len(s.root):]
	}
	absolute, _ := filepath.Abs(name) // commonFolder has found the working directory
	return strings.TrimPrefix(absolute[len(s.root):], "/")
}

// inputOf is the inverse of resultName. It returns a file's absolute path.
func (s *source) inputOf(result string) (name string, number uint32) {
	switch {
	case s.Objects != nil:
		return s.root + result, 0
	case s.root != "":
		return filepath.Join(s.root, result), 0
	}
	n, _ := strconv.ParseUint(result, 10, 32) // resultName has written it
	return "", uint32(n)
}

// locate implements [Run.Locate].
func (s *source) locate(name string, number uint32) (file string, line uint32) {
	if s.lines == nil {
		return name, number
	}
	return s.lines.locate(number)
}

// nameInput sets the name that the function gets, which must be UTF-8.
func (s *source) nameInput(in *client.MapInput) {
	in.InputName = frame.EscapeName(s.resultName(in.Name, in.Number))
	if in.Err == nil && len(in.InputName) > frame.MaxFileName {
		in.Err = fmt.Errorf("its path below %s has more than %d bytes; map a deeper folder", s.root, frame.MaxFileName)
	}
}

// commonFolder returns the absolute path of the deepest folder that is or holds each of the paths.
func commonFolder(paths []string) (common string, _ error) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return "", err
		}
		if path, err = filepath.Abs(path); err != nil {
			return "", err
		}
		if !info.IsDir() {
			path = filepath.Dir(path)
		}
		if common == "" {
			common = path
		}
		for !strings.HasPrefix(path+"/", strings.TrimSuffix(common, "/")+"/") {
			common = filepath.Dir(common)
		}
	}
	return common, nil
}

// stream sends the inputs until they or ctx end. Each passes through prepare first.
func (s *source) stream(ctx context.Context, prepare func(*client.MapInput)) <-chan client.MapInput {
	inputs := make(chan client.MapInput)
	var read int64
	send := func(in client.MapInput) bool {
		read++
		if in.Err == nil && s.Batch > 0 {
			asElement(&in)
		}
		if in.Name != "" && s.Batch == 0 {
			s.nameInput(&in)
		}
		prepare(&in)
		select {
		case inputs <- in:
			return true
		case <-ctx.Done():
			return false
		}
	}
	// Nothing waits for this goroutine after an interrupt, because a read of standard input cannot be cancelled.
	go func() {
		defer close(inputs)
		switch {
		case s.Objects != nil:
			s.err = s.eachInputObject(ctx, send)
		case s.lines != nil:
			s.err = s.lines.each(func(number uint32, line []byte, err error) bool {
				in := client.MapInput{Number: number, Body: line, ContentType: s.ContentType, Err: err}
				if err == nil {
					checkLine(&in)
				}
				return send(in)
			})
		default:
			s.eachFile(func(path string, err error) bool {
				in := client.MapInput{Name: path, ContentType: s.typeOf(path), Err: err}
				if err == nil {
					in.Err = s.loadFile(&in)
				}
				return send(in)
			})
		}
		if ctx.Err() == nil {
			s.total.Store(read)
		}
	}()
	return inputs
}

// eachInputObject skips the run's own results.
func (s *source) eachInputObject(ctx context.Context, visit func(client.MapInput) bool) error {
	return eachObject(ctx, s.client, *s.Objects, func(o client.ObjectInfo) bool {
		if out := s.OutPrefix; out != nil && out.Bucket == s.Objects.Bucket && strings.HasPrefix(o.Key, out.Key) {
			return true
		}
		object := &wire.ObjectRef{Bucket: s.Objects.Bucket, Key: o.Key, ETag: o.ETag}
		return visit(client.MapInput{Name: object.Bucket + ":" + o.Key, Object: object, Size: o.Bytes, ContentType: s.typeOf(o.Key)})
	})
}

// asElement makes an input an element of an array: JSON as it is, and other text as a string.
func asElement(in *client.MapInput) {
	text, err := textfile.Decode(in.Body)
	switch {
	case err != nil:
		in.Err = fmt.Errorf("with --batch, an input must be JSON or text: %w", err)
	case in.ContentType == "" || IsJSONType(in.ContentType):
		in.Body = text
	default:
		in.Body, in.Err = json.Marshal(string(text))
	}
}

// IsJSONType reports whether a media type is JSON, or is based on it.
func IsJSONType(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

// eachFile visits the files at and below the paths, until visit returns false. Below a path it follows
// links only to files, and skips hidden names and the folder of results.
func (s *source) eachFile(visit func(path string, err error) bool) {
	more := true
	for _, top := range s.paths {
		if info, err := os.Stat(top); err != nil || !info.IsDir() {
			more = more && visit(filepath.Clean(top), err)
			continue
		}
		top += string(filepath.Separator)                                                 // this follows a link
		_ = filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error { // visit gets the errors
			switch {
			case !more:
				return fs.SkipAll
			case err != nil:
				more = visit(path, err)
			case path == top:
			case entry.IsDir() && (entry.Name()[0] == '.' || sameFile(path, s.OutDir)):
				return fs.SkipDir
			case entry.Name()[0] != '.' && s.isInput(path, entry):
				more = visit(path, nil)
			}
			return nil
		})
	}
}

func sameFile(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

// isInput reports whether an entry is a regular file or a link. A broken link fails as an input, and
// so does one to a folder, whose files would otherwise be missed.
func (s *source) isInput(path string, entry fs.DirEntry) bool {
	if entry.Type()&fs.ModeSymlink == 0 {
		return entry.Type().IsRegular()
	}
	info, err := os.Stat(path)
	if err == nil && info.IsDir() {
		return !sameFile(path, s.OutDir) && !slices.ContainsFunc(s.paths, func(named string) bool { return sameFile(path, named) })
	}
	return err != nil || info.Mode().IsRegular()
}

// typeOf returns the media type of a file or an object, which is that of `covey invoke --file`.
func (s *source) typeOf(name string) string {
	if s.ContentType == "" && !hasExtension(name, ".json") {
		return "application/octet-stream"
	}
	return s.ContentType
}

// EncodingHint returns what to add to the error of a .json file that is not plain UTF-8, or else "". A function gets
// a map's files byte for byte, and its JSON parser rarely names the cause.
func (m *Run) EncodingHint(name string) string {
	info, err := os.Stat(name)
	isJSONFile := m.source.paths != nil && m.source.ContentType == "" && hasExtension(name, ".json")
	if !isJSONFile || m.source.Batch > 0 || err != nil || !info.Mode().IsRegular() || info.Size() > maxLine {
		return ""
	}
	if content, err := os.ReadFile(name); err != nil || textfile.IsPlain(content) {
		return ""
	}
	return "; the file has a byte order mark or is not in UTF-8, and the function gets it unchanged, so save it as plain UTF-8"
}

// loadFile reads a small file. Of a large one it keeps only the digest.
func (s *source) loadFile(in *client.MapInput) error {
	path := in.Name
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return err
	}
	if info.IsDir() {
		return errors.New("it is a link to a folder; to follow it, name it as a PATH too")
	}
	if s.maxPayload > 0 && info.Size() > s.maxPayload {
		return fmt.Errorf("it is larger than the %s that this function takes; any size needs the runtime exec, python, nodejs or go, no schema, and no limit on the app's payloads", setting.Rounded(s.maxPayload))
	}
	if info.Mode().IsRegular() && info.Size() > wire.MaxSubmittedBody && s.Batch == 0 {
		hash := sha256.New()
		in.Size, err = io.Copy(hash, file)
		hash.Sum(in.SHA256[:0])
		in.Open = func() (io.ReadCloser, error) { return os.Open(path) }
		return err
	}
	if in.Body, err = io.ReadAll(io.LimitReader(file, maxLine+1)); len(in.Body) > maxLine {
		in.Body = nil
		return fmt.Errorf("it is larger than %s, which is the limit for a pipe and with --batch", setting.Rounded(maxLine))
	}
	return err
}
