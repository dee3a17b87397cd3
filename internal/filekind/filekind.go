// Package filekind tells by its name and its first bytes whether a file is one that strangers should not get.
package filekind

import (
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// maxKeyFile is the size up to which a file is searched for a private key.
const maxKeyFile = 16 << 10

// sampleBytes is how much of a file [Read] reads.
const sampleBytes = maxKeyFile + 1

// Parts of names.
const (
	// qualifier tells the copies of a file apart: a stage, an age, a date or a number.
	qualifier = `(prod|production|live|stage|staging|dev|development|test|local|backup|bak|old|new|orig|save|copy|tmp|\d+)`
	packed    = `(zip|tar|tgz|gz|bz2|xz|zst|7z|rar)`
	settings  = `(json|ya?ml|toml|csv|ini|conf|cfg|properties|xml)`
)

var (
	// copySuffix matches an ending that leaves a file what it was.
	copySuffix = lazy(`(?i)([._ -]+` + qualifier + `|\.(txt|` + packed + `)|~| ?\(\d+\))$`)
	// dataName matches a file that is neither code, a page nor a picture, and boilerplate one that any folder may have.
	dataName    = lazy(`(?i)^[^.]+$|\.(txt|` + settings + `)$`)
	boilerplate = lazy(`(?i)^(index|page-data|_payload|__data|package|readme|license)(\.|$)`)

	// A secretName belongs to one program's keys. A suspiciousName is also that of pages, translations and presentations.
	secretName = lazy(`(?i)^(id_(rsa|dsa|ecdsa|ed25519)|kubeconfig|\.?htpasswd|\.(pgpass|my\.cnf|netrc|pypirc|git-credentials|s3cfg|vault-token)` +
		`|client_secret.*\.json|\.env[._-].*|.*\.(env|p12|pfx|ppk|jks|kdbx|tfstate|tfvars))$`)
	suspiciousName = lazy(`(?i)^((` + qualifier + `[._-])?(credentials|secrets?)([ _-]` + qualifier + `)*((\.[\w-]+)*\.` + settings + `)?|.*\.(key|token))$`)
	secretFolder   = lazy(`(?i)(^|/)[._]?(secrets?|credentials)/`)
	// A file with a variablesName is a secret only if it has an assignment.
	variablesName = lazy(`(?i)(^|[._-])(env|vars)$`)
	assignment    = lazy(`(?m)^\W*(export )?[A-Z][A-Z\d_]* ?=`)
	// templateName matches a file that only shows which secrets to fill in.
	templateName = lazy(`(?i)(^|[._-])(example|sample|template|schema)([._-]|$)`)
	keyText      = lazy(`PRIVATE KEY( BLOCK)?-----(\s|\\n)+[\w+/]|\bAKIA[A-Z2-7]{16}\b`)
	publicKey    = lazy(`(?s:-----BEGIN [A-Z ]*(PUBLIC KEY|CERTIFICATE).*?(-----END [A-Z ]*-----|$))|(ssh|ecdsa)-[\w-]+ AAAA.*`)

	databaseName = lazy(`(?i)\.(sqlite3?|db3?|duckdb)(-wal|-journal)?$`)
	dumpName     = lazy(`(?i)\.(sql|dump|dmp|pgdump|bson|rdb|mdb|accdb|bak|backup)$`)
	archiveName  = lazy(`(?i)\.` + packed + `$`)
	backupName   = lazy(`(?i)backup|dump`)
	backupFolder = lazy(`(?i)(^|[/._-])(backup|dump)s?/`)
	// downloadName matches an archive that is made for visitors: a compressed page, or a program with its version, such as tcpdump-4.9.tar.gz.
	downloadName = lazy(`(?i)\.(html|css|m?js|svg)\.(gz|zst)$` +
		`|([a-z](backup|dump)|(backup|dump)[_-]?[a-z]{2})[a-z_-]*[_-]v?\d{1,2}(\.(0|[1-9]\d?)){1,2}[._-][a-z]`)
	phpName = lazy(`(?i)\.(php\d?|phtml)$`)
	phpText = lazy(`(?i)<\?(php|=|\s)`)
)

// lazy compiles a pattern when it is first used. Every runtime's process links this package, and would otherwise start later.
func lazy(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}

// Sample is a file's name, and its first 16 KiB.
type Sample struct {
	name, head string
	whole      bool
}

// Named returns a sample that has only a name.
func Named(name string) Sample { return Sample{name: name} }

// Of samples a file. It follows a link, as a server would.
func Of(files fs.FS, name string) Sample {
	f, err := files.Open(name)
	if err != nil {
		return Named(name) // packing reports the error
	}
	defer f.Close() // read-only
	return Read(name, f)
}

// Read samples a file's content.
func Read(name string, content io.Reader) Sample {
	head, _ := io.ReadAll(io.LimitReader(content, sampleBytes))
	return Sample{name: name, head: string(head), whole: len(head) <= maxKeyFile}
}

// named reports whether a pattern matches the file's name, or that of a file of which it is a copy, as a.sql.1.gz is of a.sql.
func (s Sample) named(pattern func() *regexp.Regexp) bool {
	for name := path.Base(s.name); !pattern().MatchString(name); {
		original := copySuffix().ReplaceAllString(name, "")
		if original == name {
			return false
		}
		name = original
	}
	return true
}

// isDataIn reports whether the file holds data, and lies below a folder that says what kind.
func (s Sample) isDataIn(folder func() *regexp.Regexp) bool {
	return folder().MatchString(s.name) && s.named(dataName) && !boilerplate().MatchString(path.Base(s.name))
}

// IsSecret reports whether the file looks like a private key or credentials.
func (s Sample) IsSecret() bool {
	return s.hasSecretName() && !s.isMeantToBeShown() || s.holdsKey()
}

// hasSecretName reports whether the name is that of a secret. If the name is only suspicious, the content decides.
func (s Sample) hasSecretName() bool {
	certain := s.named(secretName) || s.named(variablesName) && assignment().MatchString(s.head)
	suspicious := s.named(suspiciousName) || s.isDataIn(secretFolder)
	return certain || suspicious && !s.isHarmless()
}

// isMeantToBeShown reports whether the file is a page, a template or a public key, which may all be named like a secret.
func (s Sample) isMeantToBeShown() bool {
	return s.isPage() || templateName().MatchString(path.Base(s.name)) || s.isPublicKey()
}

// holdsKey reports whether a small file contains a private key or an access key of AWS.
func (s Sample) holdsKey() bool {
	mayHoldKey := s.whole && (strings.Contains(s.head, "PRIVATE KEY") || strings.Contains(s.head, "AKIA"))
	// AWS's documentation has access keys that end like this.
	return mayHoldKey && slices.ContainsFunc(keyText().FindAllString(s.head, -1), func(key string) bool { return !strings.HasSuffix(key, "EXAMPLE") })
}

// isPublicKey reports whether the file has public keys or certificates, and nothing else.
func (s Sample) isPublicKey() bool {
	rest := publicKey().ReplaceAllString(s.head, "")
	return s.whole && rest != s.head && strings.TrimSpace(rest) == "" && !strings.Contains(s.head, "PRIVATE KEY")
}

// IsDatabase reports whether the file looks like an embedded database.
func (s Sample) IsDatabase() bool {
	return databaseName().MatchString(s.name) || strings.HasPrefix(s.head, "SQLite format 3\x00")
}

// IsBackup reports whether the file looks like a dump or a backup.
func (s Sample) IsBackup() bool {
	base := path.Base(s.name)
	mentionsBackup := backupName().MatchString(base) || backupFolder().MatchString(s.name)
	if mentionsBackup && s.named(archiveName) && !downloadName().MatchString(base) {
		return true
	}
	byName := s.named(dumpName) || s.named(databaseName) || s.isDataIn(backupFolder)
	return byName && !s.isPage() || strings.HasPrefix(s.head, "PGDMP")
}

// IsPHP tells config.php.inc from a saved page such as post.php.html by its content.
func (s Sample) IsPHP() bool {
	base := strings.ToLower(path.Base(s.name))
	mentionsPHP := strings.Contains(base, ".php") || strings.Contains(base, ".phtml")
	byName := s.named(phpName) && !s.isPage()
	return byName || mentionsPHP && phpText().MatchString(s.head)
}
