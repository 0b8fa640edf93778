# Reads the rustdoc JSON of one crate and finds the items that a user of the driver can reach.
# Used by scripts/driver-api.sh. The JSON includes private and hidden items.

def kind: .inner | if type == "object" then keys[0] else . end;

# Variants, impls and the members of traits and trait impls have the visibility "default".
def is_public: .visibility == "public" or .visibility == "default";

# The ids of an item's members and of the types that its declaration mentions.
def references:
  .inner | .. | objects
  | (.id?, (.items, .impls, .variants, .fields, .tuple | arrays | .[]))
  | numbers;

# The public items that are reachable from the given ids. Blanket impls are skipped, and so is an
# impl that is only listed with a type because it converts that type into another one of this crate.
def reachable($roots):
  .index as $index
  | def follows($from):
      is_public and .inner.impl.blanket_impl == null
      and (.inner.impl.for.resolved_path.id as $for
        | $for == null or $for == $from or $index["\($for)"] == null
          or $index["\($from)"].inner.trait != null);
    {seen: {}, next: $roots}
  | until(.next == [];
      (.seen + (.next | map({key: tostring, value: true}) | from_entries)) as $seen
      | {seen: $seen, next: [
          .next[] as $from
          | $index["\($from)"] | references
          | select($seen["\(.)"] | not)
          | $index["\(.)"] | values | select(follows($from)) | .id
        ] | unique})
  | [.seen | keys[] | $index[.]];

# The ids of this crate's items with the given full paths. For the driver itself, the crate root.
def roots($paths):
  if .index["\(.root)"].name == "quorate_client" then [.root]
  else [.paths | to_entries[] | select(.value.crate_id == 0 and (.value.path | join("::") | IN($paths[])))
    | .key | tonumber]
  end;

# The full paths of the items in other Quorate crates that the driver's API exposes.
def exposed_paths:
  .paths as $paths
  | [reachable([.root])[] | references | $paths["\(.)"] | values
    | select(.crate_id != 0 and (.path[0] | startswith("quorate_"))) | .path | join("::")]
  | unique;

# Removes the exports of the crate root that are not reachable. cargo-semver-checks ignores an
# item that cannot be imported, so those items remain free to change.
def prune($paths):
  [reachable(roots($paths))[].id] as $kept
  | .index as $index
  | .index["\(.root)"].inner.module.items |= map(select(($index["\(.)"].inner.use.id // .) | IN($kept[])));

# Prints a type, bound or signature without ids and module paths, which may change.
def show($paths):
  if type == "array" then map(show($paths)) | join(", ")
  elif type != "object" then tostring
  elif has("path") and has("id") then
    ($paths["\(.id)"].path[-1] // .path) + (.args // [] | show($paths) | if . == "" then . else "<\(.)>" end)
  else
    [to_entries[] | select(.value | IN(null, false, [], "none") | not)
      | (.value | show($paths)) as $text | select($text != "")
      | if .key | IN("resolved_path", "angle_bracketed", "args", "type", "primitive", "generic", "trait_bound", "trait")
        then $text else "\(.key)(\($text))" end]
    | join(" ")
  end;

# One line for each declaration whose change cargo-semver-checks does not report: re-exports,
# trait impls, signatures, and the types of fields and constants. Types that callers can construct
# or match exhaustively get a line that starts with "exhaustive".
def declarations($exposed):
  .index as $index | .paths as $paths
  | def members: .[]? | $index["\(.)"] | values;
    def fields: [objects | (.plain.fields // .struct.fields // .tuple) | members];
    def member($owner):
      select(is_public) | "\($owner)::\(.name)" as $name | .inner
      | (.struct_field // .assoc_const.type // .assoc_type.type | values | "\($name): \(show($paths))"),
        (.function | values
          | "\($name)(\(.sig.inputs | map(.[1]) | show($paths))) -> \(.sig.output // "()" | show($paths))"
            + " \(.generics | show($paths))\(if .header.is_async then " async" else "" end)");
    def is_exhaustive: any(.attrs[]; . == "non_exhaustive") | not;
    reachable(roots($exposed))[]
  | .name as $name
  | if kind == "use" then "use \(.inner.use.name)"
    elif kind == "constant" then "const \($name): \(.inner.constant.type | show($paths))"
    elif kind == "struct" then
      (.inner.struct.kind | fields) as $fields
      | ($fields[] | member($name)),
        (select(is_exhaustive and all($fields[]; is_public)) | "exhaustive struct \($name)")
    elif kind == "enum" then
      (.inner.enum.variants | members | .name as $variant | .inner.variant.kind | fields[] | member("\($name)::\($variant)")),
      (select(is_exhaustive) | "exhaustive enum \($name)")
    elif kind == "trait" then .inner.trait.items | members | member($name)
    elif kind == "impl" then
      .inner.impl | (.for | show($paths)) as $for
      | if .trait == null then .items | members | member($for)
        elif .is_synthetic then empty
        else "impl \(.trait | show($paths)) for \($for) \(.generics | show($paths))"
        end
    elif kind == "function" and $paths["\(.id)"].kind == "function" then member("fn")
    else empty
    end;
