package console

import (
	"compress/gzip"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func sample() fstest.MapFS {
	return fstest.MapFS{
		"static/index.html": {Data: []byte("<head>" + modulesMarker + "</head>")},
		"static/app.js":     {Data: []byte("import './lib/a.js';")},
		"static/lib/a.js":   {Data: []byte("export {};")},
		"static/app.css":    {Data: []byte("a {}")},
		"static/icon.svg":   {Data: []byte("<svg/>")},
	}
}

// get sends a request with headers, given as names and values. Clients other than browsers get 418.
func get(s site, path string, headers ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest("GET", path, nil)
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Add(pair[0], pair[1])
	}
	s.handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	})).ServeHTTP(w, r)
	return w
}

func TestOnlyBrowsersGetThePage(t *testing.T) {
	for accept, want := range map[string]int{
		"text/html,application/xhtml+xml,*/*;q=0.8": 200, "text/plain, TEXT/HTML ; q=0.1": 200,
		"": 418, "*/*": 418, "text/plain": 418, "text/html;q=0.0, */*": 418, ";;,=": 418,
	} {
		w := get(newSite(sample()), "/", "Accept", accept)
		if w.Code != want || !slices.Contains(w.Header().Values("Vary"), "Accept") {
			t.Errorf("Accept %q: got %d with %v, want %d with Vary", accept, w.Code, w.Header(), want)
		}
	}
}

func TestFiles(t *testing.T) {
	s := newSite(sample())
	for _, test := range []struct{ path, contentType, body string }{
		{"/", "text/html; charset=utf-8", `<head><link rel="modulepreload" href="console/app.js" />` +
			`<link rel="modulepreload" href="console/lib/a.js" /></head>`},
		{"/console/lib/a.js", "text/javascript; charset=utf-8", "export {};"},
		{"/console/app.css", "text/css; charset=utf-8", "a {}"},
		{"/console/icon.svg", "image/svg+xml", "<svg/>"},
	} {
		for offer, want := range map[string]string{"": "", "gzip;q=0": "", "br, gzip, zstd": "gzip"} {
			w := get(s, test.path, "Accept", "text/html", "Accept-Encoding", offer)
			for name, value := range map[string]string{
				"Content-Type": test.contentType, "Content-Encoding": want, "Content-Security-Policy": policy,
				"Cache-Control": "no-cache", "X-Content-Type-Options": "nosniff", "Referrer-Policy": "no-referrer",
			} {
				if got := w.Header().Get(name); got != value {
					t.Errorf("%s with %q: %s is %q, want %q", test.path, offer, name, got, value)
				}
			}
			if got := decode(t, w); got != test.body || !slices.Contains(w.Header().Values("Vary"), "Accept-Encoding") {
				t.Errorf("%s with %q: got %q with %v", test.path, offer, got, w.Header())
			}
		}
	}
	for _, path := range []string{"/console/", "/console/lib", "/console/index.html", "/console/../doc.go"} {
		if w := get(s, path, "Accept", "text/html"); w.Code != http.StatusNotFound {
			t.Errorf("%s: got %d, want 404", path, w.Code)
		}
	}
}

func decode(t *testing.T, w *httptest.ResponseRecorder) string {
	t.Helper()
	if w.Header().Get("Content-Encoding") == "" {
		return w.Body.String()
	}
	r, err := gzip.NewReader(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func TestRevalidationNoticesAnUpgrade(t *testing.T) {
	upgraded := sample()
	upgraded["static/lib/a.js"].Data = []byte("export const a = 1;")
	upgraded["static/lib/b.js"] = &fstest.MapFile{} // changes the page's list of modules
	for path, want := range map[string]int{"/": 200, "/console/lib/a.js": 200, "/console/app.js": 304} {
		etag := get(newSite(sample()), path, "Accept", "text/html").Header().Get("ETag")
		cached := []string{"Accept", "text/html", "If-None-Match", `"other", ` + etag}
		if w := get(newSite(sample()), path, cached...); w.Code != 304 || w.Body.Len() > 0 {
			t.Errorf("%s after a restart: got %d %q, want 304", path, w.Code, w.Body)
		}
		if w := get(newSite(upgraded), path, cached...); w.Code != want {
			t.Errorf("%s after an upgrade: got %d, want %d", path, w.Code, want)
		}
	}
}

// readCounter counts how often a file is read.
type readCounter struct {
	fstest.MapFS
	reads int
}

func (c *readCounter) ReadFile(name string) ([]byte, error) {
	c.reads++
	return c.MapFS.ReadFile(name)
}

func TestAFileIsPreparedOnceOnDemand(t *testing.T) {
	files := &readCounter{MapFS: sample()}
	s := newSite(files)
	for range 3 {
		get(s, "/console/app.js")
	}
	if files.reads != 1 {
		t.Errorf("%d reads for one requested file, want 1", files.reads)
	}
}

func TestEmbeddedFiles(t *testing.T) {
	const gzippedBytesMax = 150_000
	total := 0
	for path, prepare := range newSite(embedded) {
		f := prepare()
		total += len(f.gzipped)
		if f.contentType == "" {
			t.Errorf("%s needs an entry in contentTypes", path)
		}
		if urls := otherSites(string(f.plain)); len(urls) > 0 {
			t.Errorf("%s refers to other sites: %q", path, urls)
		}
	}
	t.Logf("%d bytes compressed", total)
	if total >= gzippedBytesMax {
		t.Errorf("the files must stay under %d bytes", gzippedBytesMax)
	}
	if page, err := fs.ReadFile(embedded, pageName); strings.Count(string(page), modulesMarker) != 1 {
		t.Errorf("%s needs %s once (%v)", pageName, modulesMarker, err)
	}
}

var (
	absoluteURL = regexp.MustCompile("(?i)(\\b(https?|wss?):|[\"'`(=])//[\\w\\[][^\\s\"'`)<>]*")
	// notASite matches the name of SVG's namespace, and the local addresses in sample commands.
	notASite = regexp.MustCompile(`^http://(www\.w3\.org/2000/svg$|(127\.0\.0\.1|localhost)([:/]|$))`)
)

func otherSites(text string) []string {
	return slices.DeleteFunc(absoluteURL.FindAllString(text, -1), notASite.MatchString)
}

func TestOtherSitesAreFound(t *testing.T) {
	for text, want := range map[string]int{
		`import 'https://example.org/a.js'; url(//example.org/a) <img src="//example.org"> http://localhost.example`: 4,
		`'http://www.w3.org/2000/svg' 'curl http://127.0.0.1:8080/v1' 'v1/topics' // a comment`:                      0,
	} {
		if got := otherSites(text); len(got) != want {
			t.Errorf("%s: found %q, want %d", text, got, want)
		}
	}
}
