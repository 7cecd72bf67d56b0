// Package console serves the web console, whose files are embedded from the directory static.
//
// The page is at / and its other files are below /console/. The page uses only relative URLs and
// keeps its state in the URL's fragment, so it also works behind a proxy that strips a path prefix.
// The files are the same for every user and need no permission. All data comes from /v1.
//
// The files have no build step. The script .ci/console checks their types and formatting, and
// integration/console tests them in a browser.
package console
