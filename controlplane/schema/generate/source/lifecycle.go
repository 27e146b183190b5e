package source

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Lifecycle holds the releases in which a kind was introduced, deprecated and removed.
type Lifecycle struct {
	Introduced, Deprecated, Removed string
	// Replacement is the kind to use instead, as `group/version.Kind`.
	Replacement string
}

// readLifecycles reads the lifecycle methods of a package, by kind; a package without them has none. The generated ones
// stand in a file of their own, what is declared beside them by hand in another.
func readLifecycles(directory string) (map[string]*Lifecycle, error) {
	found := map[string]*Lifecycle{}
	for _, name := range []string{"lifecycle.go", "zz_generated.prerelease-lifecycle.go"} {
		if err := readLifecycleFile(path.Join(directory, name), found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func readLifecycleFile(name string, found map[string]*Lifecycle) error {
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, decl := range file.Decls {
		method, ok := decl.(*ast.FuncDecl)
		if !ok || method.Recv == nil {
			continue
		}
		kind := method.Recv.List[0].Type.(*ast.StarExpr).X.(*ast.Ident).Name
		returned, ok := method.Body.List[0].(*ast.ReturnStmt)
		if !ok {
			return fmt.Errorf("%s: %s is not one return", name, method.Name.Name)
		}
		if found[kind] == nil {
			found[kind] = &Lifecycle{}
		}
		switch what := strings.TrimPrefix(method.Name.Name, "APILifecycle"); what {
		case "Introduced":
			found[kind].Introduced = release(returned)
		case "Deprecated":
			found[kind].Deprecated = release(returned)
		case "Removed":
			found[kind].Removed = release(returned)
		case "Replacement":
			var parts [3]string
			for i, element := range returned.Results[0].(*ast.CompositeLit).Elts {
				part, err := strconv.Unquote(element.(*ast.KeyValueExpr).Value.(*ast.BasicLit).Value)
				if err != nil {
					return err
				}
				parts[i] = part
			}
			if parts[0] == "" {
				parts[0] = "core"
			}
			found[kind].Replacement = parts[0] + "/" + parts[1] + "." + parts[2]
		default:
			return fmt.Errorf("%s: unknown method %s", name, what)
		}
	}
	return nil
}

// release writes `return 1, 37` as 1.37.
func release(returned *ast.ReturnStmt) string {
	var parts []string
	for _, result := range returned.Results {
		parts = append(parts, result.(*ast.BasicLit).Value)
	}
	return strings.Join(parts, ".")
}
