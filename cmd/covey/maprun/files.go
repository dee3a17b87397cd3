package maprun

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/plugins/frame"
)

// file is a result that the function has named, or one of several.
type file struct {
	name       string
	content    *io.SectionReader
	executable bool
	// sum is what the destination has returned for it.
	sum string
}

// hasFiles reports whether a result is an archive of named files.
func hasFiles(r client.MapResult) bool {
	return r.Err == nil && r.Call != nil && r.Call.ContentType == frame.TypeFiles
}

// filesOf returns the named files in a response. A function can answer anything, so it checks that each
// name stays in its folder, and that one folder can hold them all.
func filesOf(r client.MapResult, response *io.SectionReader) (files []file, err error) {
	files = []file{{name: frame.UnescapeName(r.Call.Name), content: response}}
	if hasFiles(r) {
		if files, err = readArchive(response); err != nil {
			return nil, fmt.Errorf("read its files: %w", err)
		}
	}
	names := make(map[string]bool, len(files))
	for _, f := range files {
		if !isBelow(f.name) {
			return nil, fmt.Errorf("its result has the name %.100q; a name must be a path below --out-dir, of up to %d bytes", f.name, frame.MaxFileName)
		}
		if names[f.name] {
			return nil, fmt.Errorf("its result has the name %q twice", f.name)
		}
		names[f.name] = true
	}
	for _, f := range files {
		for dir := path.Dir(f.name); dir != "."; dir = path.Dir(dir) {
			if names[dir] {
				return nil, fmt.Errorf("its result has %q both as a file and as a folder", dir)
			}
		}
	}
	return files, nil
}

// isBelow reports whether a name is a clean, relative path. Unlike [fs.ValidPath], it takes any encoding.
func isBelow(name string) bool {
	clean := name != "." && fs.ValidPath(strings.ToValidUTF8(name, "_"))
	return clean && len(name) <= frame.MaxFileName && !strings.ContainsRune(name, 0)
}

// readArchive lists a response of the type [frame.TypeFiles]. The files together are no larger than the response.
func readArchive(response *io.SectionReader) (files []file, _ error) {
	response = io.NewSectionReader(response, 0, response.Size())
	archive := tar.NewReader(response)
	for left := response.Size(); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		at, _ := response.Seek(0, io.SeekCurrent) // it cannot fail
		left -= header.Size
		if header.Typeflag != tar.TypeReg || left < 0 || at+header.Size > response.Size() {
			return nil, fmt.Errorf("%.100q is not a whole, regular file", header.Name)
		}
		if len(files) == frame.MaxResultFiles || len(header.Name) > frame.MaxFileName {
			return nil, fmt.Errorf("there may be %d, with names of up to %d bytes", frame.MaxResultFiles, frame.MaxFileName)
		}
		files = append(files, file{name: header.Name, content: io.NewSectionReader(response, at, header.Size), executable: header.Mode&0o100 != 0})
	}
}

// encodeFiles returns the names and the sums of files, for the journal. JSON would change a name that is not UTF-8.
func encodeFiles(files []file) (list []byte) {
	for _, f := range files {
		list = append(list, f.name+"\x00"+f.sum+"\x00"...)
	}
	return list
}

// decodeFiles reads the list that follows a record, which may be nil. It reports false if that is damaged.
func decodeFiles(r *record, list *io.SectionReader) (files []file, ok bool) {
	const maxSum = 128
	if r == nil || r.Bytes > frame.MaxResultFiles*(frame.MaxFileName+maxSum) || sumOf(list) != r.Sum {
		return nil, false
	}
	text, err := io.ReadAll(io.NewSectionReader(list, 0, r.Bytes))
	for fields := strings.Split(string(text), "\x00"); len(fields) > 2; fields = fields[2:] {
		if !isBelow(fields[0]) {
			return nil, false
		}
		files = append(files, file{name: fields[0], sum: fields[1]})
	}
	return files, err == nil
}

func namesOf(files []file) []string {
	names := make([]string, len(files))
	for i, f := range files {
		names[i] = f.name
	}
	return names
}
