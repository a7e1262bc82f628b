//! Parsing of JavaScript and TypeScript, and the removal of types.

use std::path::Path;

use oxc_allocator::Allocator;
use oxc_codegen::{Codegen, CodegenOptions};
use oxc_diagnostics::Diagnostics;
use oxc_parser::{ParseOptions, Parser};
use oxc_semantic::SemanticBuilder;
use oxc_span::SourceType;
use oxc_transformer::{TransformOptions, Transformer};

use super::Job;
use super::javascript::{Origins, Source};
use crate::SyntaxError;

/// Returns the code as JavaScript. Plain JavaScript stays as it is, so that its lines do.
pub(super) fn translate(job: &Job) -> Result<Source, SyntaxError> {
    let (allocator, code) = (Allocator::default(), job.code.as_str());
    let options = ParseOptions { build_module_record: true, ..ParseOptions::default() };
    let parse = |kind| Parser::new(&allocator, code, kind).with_options(options).parse();
    if !job.is_typescript {
        let plain = parse(SourceType::unambiguous());
        if !plain.diagnostics.has_errors() {
            check(
                code,
                &SemanticBuilder::new()
                    .with_check_syntax_error(true)
                    .build(&plain.program)
                    .diagnostics,
            )?;
            return Ok(Source {
                text: code.into(),
                is_module: plain.module_record.is_some_and(|it| it.has_module_syntax),
                origins: Origins::default(),
            });
        }
    }
    let mut parsed = parse(SourceType::ts().with_unambiguous(true));
    if parsed.diagnostics.has_errors() {
        // Some uses of `await` at the top level parse only in a module.
        parsed = parse(SourceType::ts().with_module(true));
    }
    check(code, &parsed.diagnostics)?;
    let analysis = SemanticBuilder::new()
        .with_check_syntax_error(true)
        .with_enum_eval(true)
        .build(&parsed.program);
    check(code, &analysis.diagnostics)?;
    let scoping = analysis.semantic.into_scoping();
    let transformer =
        Transformer::new(&allocator, Path::new("script.ts"), &TransformOptions::default());
    check(code, &transformer.build_with_scoping(scoping, &mut parsed.program).diagnostics)?;
    let options =
        CodegenOptions { source_map_path: Some("script.ts".into()), ..CodegenOptions::default() };
    let printed = Codegen::new().with_options(options).build(&parsed.program);
    let origins = printed.map.iter().flat_map(|map| map.get_tokens()).map(|token| {
        (
            [token.get_dst_line() + 1, token.get_dst_col() + 1],
            [token.get_src_line() + 1, token.get_src_col() + 1],
        )
    });
    Ok(Source {
        origins: Origins(origins.collect()),
        text: printed.code,
        is_module: parsed.program.source_type.is_module(),
    })
}

fn check(code: &str, diagnostics: &Diagnostics) -> Result<(), SyntaxError> {
    let Some(error) = diagnostics.errors().next() else { return Ok(()) };
    // Earlier labels point to related places, such as an opening bracket.
    let offset = error.labels.iter().map(|label| label.offset()).max().unwrap_or(0);
    let before = &code[..code.floor_char_boundary(offset as usize)];
    Err(SyntaxError {
        line: before.split('\n').count() as u32,
        column: before.chars().rev().take_while(|letter| *letter != '\n').count() as u32 + 1,
        message: error.message.chars().take(500).collect(),
    })
}
