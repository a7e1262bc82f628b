// The module `path`. The working directory is `/`.
(core) => {
  const checked = (path) => {
    if (typeof path !== "string") throw new core.builtins.TypeError("the path must be a string");
    return path;
  };
  const isAbsolute = (path) => checked(path).startsWith("/");
  const trimmed = (path) => checked(path).replace(/(?<=.)\/+$/, "");

  const normalize = (path) => {
    const parts = [];
    for (const part of checked(path).split("/")) {
      if (part === ".." && parts.length && parts.at(-1) !== "..") parts.pop();
      else if (part && part !== "." && !(part === ".." && isAbsolute(path))) parts.push(part);
    }
    const text = (isAbsolute(path) ? "/" : "") + parts.join("/") || ".";
    return path.endsWith("/") && text !== "/" ? `${text}/` : text;
  };

  const basename = (path, suffix) => {
    const name = trimmed(path).split("/").at(-1);
    return suffix && name !== suffix && name.endsWith(suffix) ? name.slice(0, -suffix.length) : name;
  };

  return {
    sep: "/",
    delimiter: ":",
    basename,
    dirname: (path) =>
      trimmed(path)
        .replace(/\/?[^/]*$/, "")
        .replace(/^\/$/, "//") || (isAbsolute(path) ? "/" : "."),
    extname: (path) => (basename(path) === ".." ? "" : (basename(path).match(/(?<=.)\.[^.]*$/)?.[0] ?? "")),
    isAbsolute,
    join: (...paths) => normalize(paths.filter(checked).join("/")),
    normalize,
    resolve: (...paths) =>
      trimmed(normalize(paths.reduce((base, path) => (isAbsolute(path) ? path : `${base}/${path}`), "/"))),
  };
};
