//! The derive macros of `quorate-client`, which re-exports them.
//!
//! The macros only list a struct's fields. The driver matches them with columns and reports errors.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::{Data, DataStruct, DeriveInput, Error, Fields, Ident, LitStr, Type, parse_quote};

/// Reads a row into a struct, by column name. Columns without a field are ignored.
///
/// A field can have `#[quorate(rename = "name")]`, or `#[quorate(skip)]`, which gives it its default value.
#[proc_macro_derive(FromRow, attributes(quorate))]
pub fn derive_from_row(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input, |record| {
        let Record {
            members,
            names,
            types,
            skipped,
            ..
        } = record;
        let indexes = 0..members.len();
        let header = record.header(&quote!(FromRow), &quote!(FromValue));
        quote! {
            #header {
                const FIELDS: &'static [&'static str] = &[#(#names),*];

                fn check_columns(
                    columns: &[::quorate_client::ColumnSpec],
                ) -> ::std::result::Result<(), ::quorate_client::ClientError> {
                    #(::quorate_client::derive_support::check_column::<#types>(#names, columns)?;)*
                    ::std::result::Result::Ok(())
                }

                fn from_row(
                    row: &::quorate_client::RowRef<'_>,
                ) -> ::std::result::Result<Self, ::quorate_client::ClientError> {
                    ::std::result::Result::Ok(Self {
                        #(#members: row.field(#indexes)?,)*
                        #(#skipped: ::std::default::Default::default(),)*
                    })
                }
            }
        }
    })
}

/// Binds the fields of a struct to markers, by name. Each marker needs a field, and each field a marker.
///
/// A field can have `#[quorate(rename = "name")]` or `#[quorate(skip)]`.
#[proc_macro_derive(Params, attributes(quorate))]
pub fn derive_params(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input, |record| {
        let Record { members, names, .. } = record;
        let header = record.header(&quote!(Params), &quote!(ToValue));
        quote! {
            #header {
                fn to_values(
                    &self,
                    markers: &[::quorate_client::ColumnSpec],
                ) -> ::std::result::Result<::std::vec::Vec<::quorate_client::Value>, ::std::string::String> {
                    ::quorate_client::derive_support::bind_named(&[#((#names, &self.#members)),*], markers)
                }

                fn is_by_name(&self) -> bool {
                    true
                }
            }
        }
    })
}

/// Converts a struct to and from a user-defined type, by field name. Fields that only the CQL type has are ignored
/// when reading, and are written as null.
///
/// A field can have `#[quorate(rename = "name")]`, or `#[quorate(skip)]`, which gives it its default value.
#[proc_macro_derive(UserType, attributes(quorate))]
pub fn derive_user_type(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    expand(input, |record| {
        let Record {
            members,
            names,
            types,
            skipped,
            ..
        } = record;
        let to_value = record.header(&quote!(ToValue), &quote!(ToValue));
        let from_value = record.header(&quote!(FromValue), &quote!(FromValue));
        quote! {
            #to_value {
                fn to_cql_value(
                    &self,
                    cql_type: &::quorate_client::CqlType,
                ) -> ::std::result::Result<::quorate_client::Value, ::std::string::String> {
                    ::quorate_client::derive_support::write_fields::<Self>(&[#((#names, &self.#members)),*], cql_type)
                }
            }

            #from_value {
                fn check_cql_type(
                    cql_type: &::quorate_client::CqlType,
                ) -> ::std::result::Result<(), ::std::string::String> {
                    #(::quorate_client::derive_support::check_field::<#types>(#names, cql_type)?;)*
                    ::std::result::Result::Ok(())
                }

                fn from_value(
                    value: &::quorate_client::Value,
                    cql_type: &::quorate_client::CqlType,
                ) -> ::std::result::Result<Self, ::std::string::String> {
                    ::std::result::Result::Ok(Self {
                        #(#members: ::quorate_client::derive_support::read_field(#names, value, cql_type)?,)*
                        #(#skipped: ::std::default::Default::default(),)*
                    })
                }
            }
        }
    })
}

fn expand(
    input: proc_macro::TokenStream,
    generate: fn(&Record<'_>) -> TokenStream,
) -> proc_macro::TokenStream {
    syn::parse(input)
        .and_then(|input| Ok(generate(&Record::parse(&input)?)))
        .unwrap_or_else(Error::into_compile_error)
        .into()
}

/// A struct with named fields.
struct Record<'a> {
    input: &'a DeriveInput,
    /// The fields that are not skipped.
    members: Vec<&'a Ident>,
    /// Their names in CQL.
    names: Vec<String>,
    /// Their types.
    types: Vec<&'a Type>,
    skipped: Vec<&'a Ident>,
}

impl<'a> Record<'a> {
    fn parse(input: &'a DeriveInput) -> syn::Result<Self> {
        let Data::Struct(DataStruct {
            fields: Fields::Named(fields),
            ..
        }) = &input.data
        else {
            return Err(Error::new_spanned(
                &input.ident,
                "expected a struct with named fields",
            ));
        };
        let is_ours = |attribute: &&syn::Attribute| attribute.path().is_ident("quorate");
        if let Some(attribute) = input.attrs.iter().find(is_ours) {
            return Err(Error::new_spanned(
                attribute,
                "this attribute belongs on a field",
            ));
        }
        let mut record = Self {
            input,
            members: Vec::new(),
            names: Vec::new(),
            types: Vec::new(),
            skipped: Vec::new(),
        };
        for field in &fields.named {
            let Some(member) = &field.ident else { continue };
            let mut name = member.unraw().to_string();
            let mut is_skipped = false;
            for attribute in field.attrs.iter().filter(is_ours) {
                attribute.parse_nested_meta(|option| {
                    if option.path.is_ident("rename") {
                        name = option.value()?.parse::<LitStr>()?.value();
                    } else if option.path.is_ident("skip") {
                        is_skipped = true;
                    } else {
                        return Err(option.error("expected `rename = \"name\"` or `skip`"));
                    }
                    Ok(())
                })?;
            }
            if is_skipped {
                record.skipped.push(member);
            } else if record.names.contains(&name) {
                return Err(Error::new_spanned(
                    member,
                    format!("two fields are named '{name}'"),
                ));
            } else {
                record.members.push(member);
                record.names.push(name);
                record.types.push(&field.ty);
            }
        }
        Ok(record)
    }

    /// Returns the start of an `impl` block. In a generic struct, the fields must implement `field_trait`.
    fn header(&self, implemented: &TokenStream, field_trait: &TokenStream) -> TokenStream {
        let mut generics = self.input.generics.clone();
        if generics.type_params().next().is_some() {
            for field_type in &self.types {
                generics
                    .make_where_clause()
                    .predicates
                    .push(parse_quote!(#field_type: ::quorate_client::#field_trait));
            }
        }
        let name = &self.input.ident;
        let (parameters, arguments, bounds) = generics.split_for_impl();
        quote! {
            #[automatically_derived]
            impl #parameters ::quorate_client::#implemented for #name #arguments #bounds
        }
    }
}
