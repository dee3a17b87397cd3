// Package imported reads and writes a project whose covey.yaml names stacks of CloudFormation. The owner keeps that
// file, and Git ignores the translation. Every load translates anew, so no deploy can use a stale one.
package imported

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/covey-dev/covey/clouds/aws/cloudformation"
	"github.com/covey-dev/covey/internal/textfile"
	"github.com/covey-dev/covey/project/manifest"
	"github.com/covey-dev/covey/project/scaffold"
)

// ErrRefused means that the notes of a [Translation] say why there is no app.
var ErrRefused = errors.New("the templates cannot be translated")

// Project is a folder with templates. No link can lead out of it. The caller closes it.
type Project struct {
	root *os.Root
	// Text is that of covey.yaml, or empty.
	Text []byte
}

// Open opens a folder, which need not have a covey.yaml.
func Open(dir string) (*Project, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("open the project: %w", err)
	}
	text, err := textfile.ReadFile(filepath.Join(dir, manifest.FileName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errors.Join(err, root.Close())
	}
	return &Project{root: root, Text: text}, nil
}

// Close releases the folder.
func (p *Project) Close() { _ = p.root.Close() } // nothing is buffered

// Files returns the folder's content.
func (p *Project) Files() fs.FS { return p.root.FS() }

// Path returns that of covey.yaml.
func (p *Project) Path() string { return filepath.Join(p.root.Name(), manifest.FileName) }

// Translation is an app with the report of its import.
type Translation struct {
	cloudformation.Result
	// App has the owner's overrides, and Whole describes it without stacks.
	App   *manifest.App `json:"-"`
	Whole []byte        `json:"-"`
}

// Translate translates the stacks of Text in a profile, which may be empty. It writes nothing. See
// [cloudformation.Input] for the architecture. With [ErrRefused], the result has its notes.
func (p *Project) Translate(profile, architecture string) (Translation, error) {
	own, err := manifest.ParseApp(p.Path(), p.Text, profile)
	if err != nil {
		return Translation{}, err
	} else if own.Name == "" {
		return Translation{}, fmt.Errorf("%s has stacks, but names no app; add a line such as `app: shop`", p.Path())
	}
	t := Translation{Result: cloudformation.Import(cloudformation.Input{Project: p.Files(), App: own.Name, Stacks: own.Stacks, Architecture: architecture})}
	if t.File == "" {
		return t, ErrRefused
	}
	result, err := manifest.ParseTranslated(p.Path(), p.Text, profile, manifest.Translation{Text: []byte(t.File), Proposals: t.Proposals})
	t.App = result.App
	t.Whole = result.Text
	t.Warnings = append(t.Warnings, result.Warnings...)
	return t, err
}

// Write stores a translation and its code. It leaves alone the files that are current.
func (p *Project) Write(t Translation) error {
	files := maps.Clone(t.Code)
	files[manifest.TranslationFile] = t.File
	if t.NeedsAuthorizer {
		code, err := scaffold.JWTAuthorizerCode()
		if err != nil {
			return err
		}
		for name, text := range code {
			files[path.Join(cloudformation.AuthorizerFolder, name)] = text
		}
	}
	return p.WriteOutput(files)
}

// WriteOutput stores files below [cloudformation.Folder], by their paths in the project.
func (p *Project) WriteOutput(files map[string]string) error {
	// This comes first, because a template may hold keys.
	if err := p.replace(cloudformation.Folder+"/.gitignore", "*\n", 0o644); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		mode := fs.FileMode(0o600)
		if path.Dir(name) != cloudformation.Folder {
			mode = 0o644 // it is code
		}
		if err := p.replace(name, files[name], mode); err != nil {
			return err
		}
	}
	return nil
}

// Save stores Text as covey.yaml.
func (p *Project) Save() error { return p.replace(manifest.FileName, string(p.Text), 0o644) }

// replace changes a file at once, so that a concurrent deploy never reads half of it.
func (p *Project) replace(name, text string, mode fs.FileMode) error {
	if link := cmp.Or(p.linkIn(cloudformation.Folder), p.linkIn(path.Dir(name))); link != "" {
		return fmt.Errorf("write %s: %s is a symbolic link, which could lead to your own files; remove it", name, link)
	}
	mayStay := name == manifest.FileName || p.linkIn(name) == "" // Git does not follow a link to a .gitignore
	if old, err := p.root.ReadFile(name); err == nil && string(old) == text && mayStay {
		return nil
	}
	draft := fmt.Sprintf("%s/draft-%d", cloudformation.Folder, os.Getpid())
	err := errors.Join(p.root.RemoveAll(draft), p.root.MkdirAll(cloudformation.Folder, 0o755), p.root.MkdirAll(path.Dir(name), 0o755))
	if err == nil {
		err = p.root.WriteFile(draft, []byte(text), mode)
	}
	if err == nil {
		err = p.root.Rename(draft, name)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}

// linkIn returns a symbolic link among a path and its folders, or "".
func (p *Project) linkIn(name string) string {
	for ; name != "."; name = path.Dir(name) {
		if info, err := p.root.Lstat(name); err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return name
		}
	}
	return ""
}
