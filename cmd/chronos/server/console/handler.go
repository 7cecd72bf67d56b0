package console

import (
	"mime"
	"net/http"
	"strconv"
	"strings"
)

// FilesPath begins the URL path of every file other than the page.
const FilesPath = "/console/"

// policy is the Content-Security-Policy. It allows no inline code and nothing from another site.
// Trusted types make a browser refuse to parse a string as HTML, so users' text stays text.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'"

// Handler serves the page at / and the other files below FilesPath. It passes a request for / to
// notBrowser unless the client asks for HTML by name.
func Handler(notBrowser http.Handler) http.Handler { return newSite(embedded).handler(notBrowser) }

func (s site) handler(notBrowser http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			w.Header().Add("Vary", "Accept")
			if !accepts(r, "Accept", "text/html") {
				notBrowser.ServeHTTP(w, r)
				return
			}
		}
		if prepare := s[r.URL.Path]; prepare != nil {
			prepare().serve(w, r)
		} else {
			http.NotFound(w, r)
		}
	})
}

func (f *file) serve(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Add("Vary", "Accept-Encoding")
	h.Set("ETag", f.etag)
	h.Set("Cache-Control", "no-cache") // After an upgrade, a reload gets the new files.
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	if strings.Contains(r.Header.Get("If-None-Match"), strings.TrimPrefix(f.etag, "W/")) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	body := f.plain
	if accepts(r, "Accept-Encoding", "gzip") {
		body = f.gzipped
		h.Set("Content-Encoding", "gzip")
	}
	h.Set("Content-Type", f.contentType)
	h.Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // An error means that the client has gone.
}

// accepts reports whether a header lists the value with a weight above zero. Wildcards do not
// count, because curl and most other programs send */*.
func accepts(r *http.Request, header, value string) bool {
	for item := range strings.SplitSeq(strings.Join(r.Header.Values(header), ","), ",") {
		if name, parameters, err := mime.ParseMediaType(item); err == nil && name == value {
			weight, err := strconv.ParseFloat(parameters["q"], 64)
			return err != nil || weight > 0
		}
	}
	return false
}
