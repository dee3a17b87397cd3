package sbom

import (
	"archive/zip"
	"cmp"
	"errors"
	"io"
	"path"
	"regexp"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/covey-dev/covey/internal/errdefs"
)

const npmLock = "package-lock.json"

// head returns up to limit bytes of a file.
func head(content io.Reader, limit int64) (string, error) {
	var text strings.Builder
	_, err := io.Copy(&text, io.LimitReader(content, limit))
	return text.String(), err
}

// field returns the value of the first line that starts with prefix.
func field(text, prefix string) string {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func (r *reader) pythonMetadata(content io.Reader, at string) error {
	text, err := head(content, 32<<10)
	// A damaged file may still name its package.
	addErr := r.add(Package{Ecosystem: PyPI, Name: PythonName(field(text, "Name:")), Version: field(text, "Version:")}, at)
	return cmp.Or(err, addErr)
}

// PythonName normalizes the name of a Python package, as in PEP 503.
func PythonName(name string) string {
	return strings.Join(strings.FieldsFunc(strings.ToLower(name), func(c rune) bool { return c == '-' || c == '_' || c == '.' }), "-")
}

// isNodeModule reports whether dir is the root of an installed npm package.
func isNodeModule(dir string) bool {
	parent := path.Dir(dir)
	if strings.HasPrefix(path.Base(parent), "@") {
		parent = path.Dir(parent)
	}
	return path.Base(parent) == "node_modules"
}

func (r *reader) packageJSON(content io.Reader, at string) error {
	text, err := head(content, 1<<20)
	// A damaged file may still name its package.
	addErr := r.add(Package{Ecosystem: NPM, Name: gjson.Get(text, "name").Str, Version: gjson.Get(text, "version").Str}, at)
	return cmp.Or(err, addErr)
}

// lockFile reads the production packages in a lock file of npm 7 or later.
func (r *reader) lockFile(content io.Reader, at string) error {
	const limit = 16 << 20
	text, err := head(content, limit)
	if err != nil {
		return err
	} else if len(text) == limit {
		return errdefs.ErrTooLarge
	}
	packages := gjson.Get(text, "packages")
	if !packages.IsObject() && gjson.Get(text, "dependencies").Exists() {
		return errors.New("its format is too old; rewrite it with npm 7 or later")
	}
	packages.ForEach(func(key, p gjson.Result) bool {
		const dir = "node_modules/"
		if i := strings.LastIndex(key.Str, dir); i >= 0 && !p.Get("dev").Bool() && !p.Get("link").Bool() {
			err = r.add(Package{Ecosystem: NPM, Name: cmp.Or(p.Get("name").Str, key.Str[i+len(dir):]), Version: p.Get("version").Str}, at)
		}
		return err == nil
	})
	return err
}

// pomProperties reads the file that Maven puts into a jar. A shaded jar has one for each
// of its parts.
func (r *reader) pomProperties(content io.Reader, at string) error {
	text, err := head(content, 32<<10)
	group := field(text, "groupId=")
	artifact := field(text, "artifactId=")
	if err != nil || group == "" || artifact == "" {
		return err
	}
	if jar := strings.LastIndexByte(at, '!'); jar >= 0 {
		at = at[:jar]
	}
	return r.add(Package{Ecosystem: Maven, Name: group + ":" + artifact, Version: field(text, "version=")}, at)
}

// jarName matches ARTIFACT-VERSION.jar. Scala's artifacts end in a version of their own, as in _2.13.
var jarName = regexp.MustCompile(`^(.+?)-(\d+(?:\.[\w.+-]+)?)\.jar$`)

// unnamedJar identifies a jar by its file name, if it has no pom.properties of its own. Gradle
// builds such jars, Spring's among them.
func (r *reader) unnamedJar(zr *zip.Reader, at string) error {
	m := jarName.FindStringSubmatch(at[strings.LastIndexAny(at, "/!")+1:])
	if m == nil {
		return nil
	}
	p := Package{Ecosystem: Maven, Name: m[1], Version: m[2]}
	for _, f := range zr.File {
		// Some plugins name the file GROUP.ARTIFACT-VERSION.jar.
		if dir, ok := strings.CutSuffix(f.Name, "/pom.properties"); ok && strings.HasSuffix(p.Name, path.Base(dir)) {
			return nil
		}
		if p.Vendor != "" || path.Ext(f.Name) != ".class" || strings.HasPrefix(f.Name, "META-INF/") {
			continue
		}
		for word := range strings.SplitSeq(path.Dir(f.Name), "/") {
			if p.Vendor == "" && len(word) > len("com") {
				p.Vendor = word
			}
		}
	}
	return r.add(p, at)
}
