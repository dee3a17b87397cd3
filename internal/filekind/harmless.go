package filekind

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/covey-dev/covey/internal/textfile"
)

// This file clears the files whose name is only suspicious. A password can look like anything, so the content must show
// what else the file is: a page, a presentation, a translation, or text for people.

var (
	// pageText matches the start of a page or a feed, and of the data that Next.js exports beside each page.
	pageText = lazy(`^(?i:\s*(<!doctype html|<html|(<\?xml[^>]*>\s*)?<(rss|feed)\b))|^\{"pageProps":|^[\da-f]*:("\$S|I\[|HL\[|\[["\[]|\{"\w+":)`)
	// pageSource matches the sources that Sphinx publishes with their pages.
	pageSource      = lazy(`(?i)\.(rst|md|ipynb)\.txt$`)
	translationPath = lazy(`(?i)(^|/)(_?locales?|i18n|l10n|langs?|languages|translations?|messages)/`)

	comment = lazy(`(?m)^\s*(#|//|;).*`)
	// wording matches the start of a sentence, a quoted title, a word that only sentences have, or a script without capitals.
	wording = lazy(`\p{Lu}\p{Ll}*,? \p{L}{2}|(?i:title|label|heading)"?: *"?\p{Lu}|\pL (the|of|to|is|are|and|for|your) \pL|\p{Lo}{2}`)
	// field matches a name and its value, in JSON, YAML, XML, a list of variables or a sentence.
	field        = lazy(`([\w.-]+)["']?(?:[ \t]*[:=>]+[ \t]*| is )(?:"([^"\n]*)"|'([^'\n]*)'|([^\s"'{\[<][^\n"<]*))`)
	guardedField = lazy(`(?i)(pass(word|wd|phrase)?|pwd?|secret|token|key|credentials?|(^|[_.-])pin)$`)
	// label matches what a form shows for such a field, as in "Password" or "Forgot your password?".
	label = lazy(`^\p{Lo}|^(\p{Lu}[\pL ,]* )?(Pass|Token|Key)(word|phrase)?:?$|^\p{Lu}[\pL ,]* (pass(word|phrase)|secret|token|key|credentials)\b`)
	// translatedLabel matches that in any language.
	translatedLabel = lazy(`^\p{Lu}|\s|[^\x00-\x7f]|^password$`)
	// word matches a text between separators, and ordinaryWord one that is a path, an address, a number or a short name such as SHA256.
	word         = lazy(`[^\s"'` + "`" + `,;:=(){}\[\]<>|]+`)
	ordinaryWord = lazy(`^(\W*[A-Z]{1,5}-?\d{1,3}\W*|[\d\WTZ]+\pL{0,3}\W*|[./#][a-z\d_./#?&-]*|.*\.[a-z]{2,4}\d?\W*)$`)
	// fieldName matches a name in JSON, such as "error404", and passwordColumn the header of a table of logins.
	fieldName      = lazy(`"[\w.-]+"\s*:`)
	passwordColumn = lazy(`(?i)^[^\n{.]*[,;\t]"?(password|secret|token)\b`)
	urlOrToken     = lazy(`://[^\s/:@]+:[^\s/@]+@|\b(sk|rk)_(live|test)_|\b(gh[pousr]_|xox[abps]-)`)
)

// isPage reports whether a data file is a part of a site's page, which is named after its subject, as in guides/kubeconfig.txt.
func (s Sample) isPage() bool {
	base := path.Base(s.name)
	return pageSource().MatchString(base) || dataName().MatchString(base) && pageText().MatchString(s.head)
}

// isHarmless reports whether the content shows that a file holds no credentials.
func (s Sample) isHarmless() bool {
	if strings.HasPrefix(s.head, "PK\x03\x04") { // Keynote's files are zips, but secrets.zip is a packed copy
		return strings.EqualFold(path.Ext(s.name), ".key")
	}
	decoded, err := textfile.Decode([]byte(s.head))
	text := string(decoded)
	isBinary := err != nil && s.whole || strings.ContainsRune(text, 0) // a sample may end within a character
	if isBinary || text == "" || hasCredential(text) {
		return false
	}
	if translationPath().MatchString(s.name) {
		return !fillsGuardedField(text, translatedLabel())
	}
	return wording().MatchString(comment().ReplaceAllString(text, "")) && !fillsGuardedField(text, label())
}

// hasCredential reports whether a text has a password in a URL, or a word that looks like a generated or chosen secret.
func hasCredential(text string) bool {
	words := word().FindAllString(fieldName().ReplaceAllString(text, ""), -1)
	return urlOrToken().MatchString(text) || passwordColumn().MatchString(text) || slices.ContainsFunc(words, looksRandom)
}

// looksRandom reports whether a word mixes letters and digits, as hunter2 and most keys do.
func looksRandom(word string) bool {
	const shortestPassword, longestWord = 6, 40
	isASCII := !strings.ContainsFunc(word, func(c rune) bool { return c > unicode.MaxASCII })
	if len(word) < shortestPassword || !isASCII || ordinaryWord().MatchString(word) {
		return false
	}
	return strings.ContainsFunc(word, unicode.IsLetter) && (strings.ContainsFunc(word, unicode.IsDigit) || len(word) > longestWord)
}

// fillsGuardedField reports whether a text gives a value to a name such as password or API_KEY, other than a label.
func fillsGuardedField(text string, label *regexp.Regexp) bool {
	return slices.ContainsFunc(field().FindAllStringSubmatch(text, -1), func(m []string) bool {
		value := strings.TrimSpace(strings.Join(m[2:], ""))
		isSentence := strings.HasPrefix(m[0], m[1]+" is ") && strings.Contains(value, " ") // as in "the secret is a hot oven"
		isWording := isSentence || label.MatchString(value)
		return guardedField().MatchString(m[1]) && value != "" && !isWording
	})
}
