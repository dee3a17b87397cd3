package filekind

import (
	"strings"
	"testing"
)

func TestTheContentDecidesAboutASuspiciousName(t *testing.T) {
	t.Parallel()
	const (
		nextPage = "1:\"$Sreact.fragment\"\n2:I[9766,[\"static/chunks/8f3a91c07be2d4a6.js\"],\"\"]\n0:{\"b\":\"Zk3v9QeLw0\"}\n"
		zip      = "PK\x03\x04\x14\x00\x00\x00Index/Document.iwa"
	)
	type file struct{ name, content string }
	for want, files := range map[bool][]file{
		false: {
			{"talks/intro.key", zip},
			{"guides/secrets.txt", nextPage},
			{"guides/kubeconfig.txt", nextPage},
			{"guides/env/__next.guides.env.txt", nextPage},
			{"guides/sql/__next.guides.sql.txt", nextPage},
			{"guides/php/__next.guides.php.txt", nextPage},
			{"backups/restore.txt", nextPage},
			{"_next/data/a1/credentials.json", `{"pageProps":{"id":"a1b2c3d4"},"__N_SSG":true}`},
			{"_sources/secrets/rotate.rst.txt", "Rotation\n========\n\n::\n\n    password: hunter2\n"},
			{"docs/secrets", "<!DOCTYPE html><title>Secrets</title>"},
			{"tags/secrets.xml", `<?xml version="1.0"?><rss version="2.0"></rss>`},
			{"locales/en/credentials.json", `{"title": "Sign in"}`},
			{"locales/de/credentials.json", `{"password": "Kennwort", "error404": "Nicht gefunden", "key": "Schlüssel"}`},
			{"i18n/secrets.json", "{}"},
			{"ui/credentials.json", `{"title": "Sign in", "password": "Password", "forgotPassword": "Forgot your password?"}`},
			{"ui/credentials.ja.json", `{"password": "パスワード"}`},
			{"game/secrets.json", `[{"id": 1, "name": "Hidden cave", "icon": "cave2.png", "added": "2026-01-05T10:00:00Z"}]`},
			{"secrets.txt", "Ten secrets of good bread\n\nThe secret is a hot oven, at 250C. See https://example.com/bread2.\n"},
			{"secrets.txt", "there are no secrets here\n"},
			{"secrets/tips.txt", strings.Repeat("Backen Sie das Brot schön heiß.\n", 2000)},
			{"answers.key", "Question 1: B\nThe last one has no answer.\n"},
		},
		true: {
			{"secrets.txt", "hunter2\n"},
			{"secrets.txt", "letmein\n"},
			{"secrets.txt", "correct horse battery staple\n"},
			{"secrets.txt", "My bank password is swordfish\n"},
			{"secrets.txt", "Logins for the shop\nadmin hunter2\n"},
			{"secrets.txt", "Logins for the shop\nadmin: Summer2026!\n"},
			{"secrets.txt", "Use this on the server:\nAPI_KEY=abcdef\n"},
			{"secrets.txt", "The database is at postgres://shop:letmein@db.example.com\n"},
			{"secrets.txt", "\xff\xfep\x00w\x00=\x00a\x00"},
			{"secrets.yaml", "# Keep this file private\ndb: letmein\n"},
			{"secrets.yaml", "name: Main database\nlogin:\n  password: Swordfish\n"},
			{"secrets.yaml", "name: Main database\npassword: correct horse battery staple\n"},
			{"secrets.yaml", "name: Main database\npassword: Correct Horse Battery\n"},
			{"secrets.yaml", "name: Main database\npassword: secret\n"},
			{"secrets.xml", `<config><note>Main database</note><password>letmein</password></config>`},
			{"credentials.json", `{"title": "Our shop", "password": "letmein"}`},
			{"credentials.json", `{"title": "Our shop", "stripe": "sk_live_abcdef"}`},
			{"credentials.json", `{"title": "Our shop", "mail": "/Xk9fQ2mZp7Lw4Rt8Yb1Nc6Vd3Hs5Jg0"}`},
			{"credentials.json", `{"title": "Our shop", "session": "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiIxIn0.c2lnbmF0dXJl"}`},
			{"credentials.csv", "User name,Password\nann,swordfish\n"},
			{"credentials", "[default]\naws_secret_access_key = abc\n"},
			{"locales/en/credentials.json", `{"title": "Sign in", "apiKey": "9f8e7d6c5b4a39281706"}`},
			{"locales/en/credentials.json", `{"user": "admin", "password": "letmein"}`},
			{"master.key", "0123456789abcdef0123456789abcdef"},
			{"master.key", "\x8f\x01\xa7 The key\xfe"},
			{"secrets.zip", zip},
			{"server.key.zip", zip},
			{"id_rsa", "This is only a note.\n"},
			{"guides/secrets.txt", nextPage + "-----BEGIN PRIVATE KEY-----\nMII\n"},
			{"backups/users.csv", "Ann Lee,ann@example.com\n"},
			{"dump.sql.txt", "INSERT INTO users VALUES ('Ann Lee');"},
			{"index.php", "<!doctype html><?php echo 1;"},
			{"index.php.txt", "<!doctype html><?php echo 1;"},
		},
	} {
		for _, f := range files {
			if kind, err := Private(f.name, strings.NewReader(f.content)); err != nil || (kind != "") != want {
				t.Errorf("%s with %.90q: got %q, %v", f.name, f.content, kind, err)
			}
		}
	}
}
